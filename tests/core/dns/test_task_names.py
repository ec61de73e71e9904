"""What a task's own names, its peers' names, hostnames and container names resolve to."""

import pytest

from swarmpy.core.dns.answer import answer, reachable_services
from swarmpy.core.dns.records import AddressRecord, PointerRecord
from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.endpoints import service_endpoints
from swarmpy.core.network.task_names import are_peers, dns_servers_of
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import Network, Node, Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN, TASK_STATE_STARTING
from tests.core.dns.names import reverse_name

NETWORK = Network(id="net", subnet="10.1.0.0/24")
NODES = {key: Node(id=key, description={"hostname": f"host-{key}"}) for key in ("n1", "n2")}
VIP = 200


class App:
    """A service whose tasks have the addresses 10.1.0.N and the slots 1, 2, ..."""

    def __init__(self, name: str, *, ready=(), unready=(), vip=VIP, replicas=2, **container):
        self.stack = name.partition("_")[0]
        self.row = Service(id=name, spec=spec_of(name, **container))
        self.row.spec.replicated.replicas = replicas
        if vip:
            self.row.virtual_addresses.add(network_id="net", address=f"10.1.0.{vip}")
        self.tasks = [
            Task(
                id=f"t{number}",
                service_id=name,
                slot=slot,
                node_id="n1",
                spec=self.row.spec.task,
                desired_state=TASK_STATE_RUNNING,
                status={"state": TASK_STATE_RUNNING if number in ready else TASK_STATE_STARTING},
                addresses=[{"network_id": "net", "address": f"10.1.0.{number}/24"}],
            )
            for slot, number in enumerate((*ready, *unready), 1)
        ]

    def endpoints(self) -> ServiceEndpoints:
        return service_endpoints(self.row, self.tasks, NODES, lambda _: NETWORK, self.stack)


def spec_of(name: str, *, check: str = "", image: str = "i", **container) -> ServiceSpec:
    spec = ServiceSpec(name=name)
    spec.task.networks.add(network="net", aliases=["site"] if name == "shop_web" else [])
    spec.task.containers.add(image=image, **container)
    spec.task.containers[0].health_check.test.extend(["CMD-SHELL", check] if check else [])
    return spec


def zone_of(*apps: App) -> Zone:
    client = App("shop_client", ready=[90], vip=0), App("blog_client", ready=[91], vip=0)
    return Zone(app.endpoints() for app in (*apps, *client))


def ask(zone: Zone, client: int, name: str, kind: str = "A"):
    scope = zone.client_scope("net", f"10.1.0.{client}")
    assert scope is not None
    return answer(zone, scope, name, kind)


def resolve(zone: Zone, client: int, name: str) -> list[int] | None:
    """Return the last bytes of the addresses, or None if the name is not the swarm's."""
    found = ask(zone, client, name)
    if found is None:
        return None
    records = (record for record in found.records if isinstance(record, AddressRecord))
    return sorted(int(record.address.rpartition(".")[2]) for record in records)


@pytest.mark.parametrize(
    "name", ["web", "shop_web", "site", "web.shop", "web.shop.svc.cluster.local", "front"]
)
def test_an_unready_task_resolves_its_names_to_itself_and_not_to_an_old_task(name: str) -> None:
    web = App("shop_web", ready=[11, 12], unready=[13])
    web.row.spec.container_name = "Front"
    zone = zone_of(web)
    assert resolve(zone, 13, name) == [13]
    assert [resolve(zone, client, name) for client in (11, 90, 91)] == [[VIP]] * 3


def test_a_task_resolves_itself_under_a_leader_that_lists_no_unready_tasks() -> None:
    web = App("shop_web", ready=[11], unready=[13])
    endpoints = web.endpoints()
    endpoints.ClearField("unready_members")
    zone = Zone([endpoints], web.tasks)
    assert (resolve(zone, 13, "web"), resolve(zone, 13, "tasks.web")) == ([13], [11, 13])


@pytest.mark.parametrize(
    ("replicas", "check", "expected"),
    [
        (1, "", 11),
        (2, "", VIP),
        (2, "wget -q http://web:80/", 11),
        (2, "nc -z SITE 80", 11),
        (2, "ping shop-web-1", 11),
        (2, "mysqladmin ping -hweb", 11),
        (2, "curl https://user@web.shop.svc/", 11),
        (2, "curl localhost/web /srv/web $web --web webs web-1 web://x", VIP),
    ],
)
def test_a_ready_task_resolves_itself_if_it_is_alone_or_its_check_has_the_name(
    replicas: int, check: str, expected: int
) -> None:
    zone = zone_of(App("shop_web", ready=[11], replicas=replicas, check=check))
    assert (resolve(zone, 11, "web"), resolve(zone, 90, "web")) == ([expected], [VIP])


@pytest.mark.parametrize(("vip", "name"), [(VIP, "tasks.web"), (0, "tasks.web"), (0, "web")])
def test_only_the_tasks_of_a_service_get_its_unready_tasks(vip: int, name: str) -> None:
    zone = zone_of(App("shop_web", ready=[11], unready=[12, 13], vip=vip))
    assert [resolve(zone, client, name) for client in (11, 12)] == [[11, 12, 13]] * 2
    assert [resolve(zone, client, name) for client in (90, 91)] == [[11]] * 2


def test_a_stopping_task_is_not_a_peer_and_gets_the_vip() -> None:
    web = App("shop_web", ready=[11], unready=[12])
    web.tasks[1].desired_state = TASK_STATE_SHUTDOWN
    zone = Zone([web.endpoints()], web.tasks)
    assert (resolve(zone, 11, "tasks.web"), resolve(zone, 12, "web")) == ([11], [VIP])


def test_hostnames_resolve_in_their_stack_before_readiness() -> None:
    zone = zone_of(App("shop_web", ready=[11], unready=[12], hostname="Peer{{.Task.Slot}}"))
    for client in (11, 12, 90):
        assert [resolve(zone, client, name) for name in ("peer1", "peer2")] == [[11], [12]]
    assert resolve(zone, 91, "peer1") is None


def test_a_shared_hostname_gives_other_services_the_ready_tasks() -> None:
    zone = zone_of(App("shop_web", ready=[11], unready=[12], hostname="box"))
    assert (resolve(zone, 90, "box"), resolve(zone, 11, "box")) == ([11], [11, 12])


def test_the_default_hostname_resolves_and_the_name_of_a_node_does_not() -> None:
    web, agent = (
        App("shop_web", ready=[11]),
        App("shop_a", ready=[21], hostname="{{.Node.Hostname}}"),
    )
    web.tasks[0].status.container_id = "0123456789abcdef"
    zone = zone_of(web, agent)
    assert (resolve(zone, 90, "0123456789ab"), resolve(zone, 90, "host-n1")) == ([11], None)


def test_a_hostname_ranks_between_the_services_of_its_stack_and_those_of_others() -> None:
    zone = zone_of(
        App("shop_a", ready=[11], hostname="db"),
        App("shop_b", ready=[12], hostname="cache"),
        App("shop_cache", vip=201),
        App("blog_db", vip=202),
    )
    assert (resolve(zone, 90, "db"), resolve(zone, 90, "cache")) == ([11], [201])
    assert resolve(zone, 91, "db") == [202]


def test_an_unready_task_has_a_reverse_name_only_in_its_stack() -> None:
    zone = zone_of(App("shop_web", unready=[12]))
    [record] = ask(zone, 90, reverse_name("10.1.0.12"), "PTR").records
    assert isinstance(record, PointerRecord)
    assert (resolve(zone, 90, record.name), resolve(zone, 91, record.name)) == ([12], [])
    assert not ask(zone, 91, reverse_name("10.1.0.12"), "PTR").exists


def test_an_unready_peer_on_another_node_is_not_found_on_a_node_scoped_network() -> None:
    web = App("shop_web", unready=[11, 12], hostname="peer{{.Task.Slot}}")
    web.tasks[1].node_id = "n2"
    for overlays, expected in ((["net"], [11, 12]), ([], [11])):
        zone = Zone(reachable_services([web.endpoints()], overlays, ["n1"], with_virtual=True))
        assert resolve(zone, 11, "tasks.web") == expected


def test_each_stack_resolves_its_own_container_name_and_shadows_no_service() -> None:
    shop, blog = App("shop_a", vip=201), App("blog_a", vip=202)
    shop.row.spec.container_name = blog.row.spec.container_name = "store"
    third = App("wiki_client", ready=[92], vip=0)
    zone = zone_of(shop, blog, third)
    assert [resolve(zone, client, "store") for client in (90, 91, 92)] == [[201], [202], [201, 202]]
    assert resolve(zone_of(shop, third, App("data_store", vip=203)), 92, "store") == [203]


def test_a_public_name_keeps_its_other_records() -> None:
    web = App("shop_web", ready=[11], hostname="mail.example.com")
    web.row.spec.container_name = "example.com"
    zone = zone_of(web)
    for name, address in (("mail.example.com", 11), ("example.com", VIP)):
        assert (resolve(zone, 90, name), ask(zone, 90, name, "TXT")) == ([address], None)


def test_kubernetes_pods_keep_the_behavior_of_kubernetes() -> None:
    web = App(
        "shop_web",
        ready=[11],
        unready=[12],
        replicas=1,
        hostname="box",
        dns={"servers": ["10.9.0.1"]},
    )
    assert dns_servers_of(web.tasks[0]) == ["10.9.0.1"]
    for spec in (web.row.spec.task, *(task.spec for task in web.tasks)):
        spec.pod.SetInParent()
    zone = Zone([web.endpoints()], web.tasks)
    assert [resolve(zone, 12, name) for name in ("web", "tasks.web", "box")] == [[VIP], [11], None]
    assert dns_servers_of(web.tasks[0]) == []


@pytest.mark.parametrize(("ready", "expected"), [((), [12]), ((11,), [VIP])])
def test_a_peer_gets_the_unready_tasks_of_a_service_without_a_ready_one(ready, expected) -> None:
    one, other = App("shop_one", ready=ready, unready=[12]), App("shop_two", unready=[21], vip=201)
    endpoints = one.endpoints()
    endpoints.peer_ids.append("shop_two")
    zone = Zone([endpoints, other.endpoints(), App("shop_client", unready=[90]).endpoints()])
    assert (resolve(zone, 21, "one"), resolve(zone, 90, "one")) == (expected, [VIP])


@pytest.mark.parametrize(
    ("one", "other", "expected"),
    [
        ({"check": "nc -z b 1", "image": "x"}, {"check": "ping a"}, True),
        ({"check": "nc -z b 1"}, {"check": "true"}, False),
        ({"args": ["--join=a:1,b:1"]}, {"environment": {"PEERS": "a=http://a:2380"}}, True),
        ({"args": ["--join=b"], "image": "x"}, {"environment": {"ORIGIN": "http://a"}}, False),
        ({"hostname": "a"}, {"hostname": "b"}, True),
        ({"hostname": "a", "image": "x"}, {"hostname": "b"}, False),
        ({}, {}, False),
    ],
)
def test_which_services_are_peers(one: dict, other: dict, expected: bool) -> None:
    a, b = spec_of("shop_a", **one), spec_of("shop_b", **other)
    assert are_peers(a, b, "shop") == are_peers(b, a, "shop") == expected
