"""How each form of DNS name resolves for different clients."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.query import parse_reverse_name
from swarmpy.core.dns.records import (
    NXDOMAIN,
    AddressRecord,
    Answer,
    ClientScope,
    ClientTask,
    PointerRecord,
    ServiceRecord,
)
from swarmpy.core.dns.zone import Zone
from swarmpy.pb.dispatcher_pb2 import ServiceEndpoints
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED
from tests.core.dns.names import reverse_name
from tests.core.dns.sample_zone import BLOG, NETS, SERVICES, SHOP, STACKLESS, ZONE, service, task

BALANCER = service("shop_web", "shop", {"front": 240}, [13])
"""Has the same name as a service, and selects one of its tasks."""
BALANCER.balancer.ports.add(name="http", port=80, targets={"shop_web-13": 8080})
FORWARDED = None
NODATA = Answer()


def a(*addresses: str) -> Answer:
    return Answer(tuple(map(AddressRecord, addresses)))


WEB_TASKS = a("10.1.0.11", "10.1.0.12", "10.1.0.13")
DB_TASKS = a("10.1.0.21", "10.1.0.22")


@pytest.mark.parametrize(
    ("scope", "name", "expected"),
    [
        pytest.param(SHOP, "web", a("10.1.0.200"), id="service in the same stack"),
        pytest.param(BLOG, "web", a("10.1.0.202"), id="the same name in another stack"),
        pytest.param(SHOP, "lone.search.cluster.local", a("10.1.0.205"), id="searched by a pod"),
        pytest.param(SHOP, "none.search.cluster.local", NXDOMAIN, id="searched in vain"),
        pytest.param(BLOG, "web.shop", a("10.1.0.200"), id="with its stack"),
        pytest.param(BLOG, "shop_web", a("10.1.0.200"), id="full name"),
        pytest.param(BLOG, "shop-web-1", a("10.1.0.200"), id="Compose's container name"),
        pytest.param(BLOG, "shop-web-2", None, id="Compose's name of another replica"),
        pytest.param(STACKLESS, "lone", a("10.1.0.205"), id="stackless"),
        pytest.param(STACKLESS, "lone.default", a("10.1.0.205"), id="stackless, qualified"),
        pytest.param(SHOP, "lone", a("10.1.0.205"), id="stackless, from a stack"),
        pytest.param(STACKLESS, "web", a("10.1.0.202", "10.1.0.200"), id="ambiguous: all matches"),
        pytest.param(SHOP, "WeB.ShOp", a("10.1.0.200"), id="mixed case"),
        pytest.param(SHOP, "tasks.web", WEB_TASKS, id="its tasks"),
        pytest.param(BLOG, "tasks.web.shop", WEB_TASKS, id="its tasks, with its stack"),
        pytest.param(BLOG, "tasks.shop_web", WEB_TASKS, id="its tasks, by full name"),
        pytest.param(SHOP, "db", DB_TASKS, id="without a VIP"),
        pytest.param(SHOP, "store", a("10.2.0.201"), id="an alias"),
        pytest.param(SHOP, "web.net_front", a("10.1.0.200"), id="with its network"),
        pytest.param(SHOP, "db.net_back", a("10.2.0.21", "10.2.0.22"), id="its second network"),
        pytest.param(SHOP, "store.net_back", a("10.2.0.201"), id="an alias with its network"),
        pytest.param(SHOP, "web.net_back", FORWARDED, id="not the service's network"),
        pytest.param(SHOP, "secret.net_far", FORWARDED, id="not the client's network"),
        pytest.param(BLOG, "site", a("10.1.0.204", "10.1.0.203"), id="shared alias"),
        pytest.param(SHOP, "tasks.store", a("10.2.0.31"), id="tasks by an alias"),
        pytest.param(SHOP, "db-0", a("10.1.0.21"), id="a task by its name"),
        pytest.param(SHOP, "shop_db-1", a("10.1.0.22"), id="a task by its full name"),
        pytest.param(SHOP, "db-1.db", a("10.1.0.22"), id="a task of a service"),
        pytest.param(BLOG, "db-1.db.shop", a("10.1.0.22"), id="a task of a stack's service"),
        pytest.param(SHOP, "10-1-0-12.web", a("10.1.0.12"), id="a task by its address"),
        pytest.param(BLOG, "web.shop.svc", a("10.1.0.200"), id="short Kubernetes form"),
        pytest.param(BLOG, "web.shop.svc.cluster.local", a("10.1.0.200"), id="Kubernetes FQDN"),
        pytest.param(BLOG, "lone.default.svc.cluster.local", a("10.1.0.205"), id="default"),
        pytest.param(BLOG, "db.shop.svc.cluster.local", DB_TASKS, id="headless"),
        pytest.param(BLOG, "db-0.db.shop.svc.cluster.local", a("10.1.0.21"), id="a pod by name"),
        pytest.param(BLOG, "10-1-0-11.web.shop.svc.cluster.local", a("10.1.0.11"), id="a pod"),
        pytest.param(BLOG, "10-1-0-11.shop.pod.cluster.local", a("10.1.0.11"), id="by address"),
        pytest.param(STACKLESS, "idle", NODATA, id="without any ready task"),
        pytest.param(STACKLESS, "asleep", a("10.1.0.206"), id="VIP without tasks"),
        pytest.param(SHOP, "cluster.local", NODATA, id="the domain itself"),
        pytest.param(SHOP, "shop.svc.cluster.local", NODATA, id="a namespace"),
        pytest.param(SHOP, "nosuch.svc.cluster.local", NXDOMAIN, id="no such namespace"),
        pytest.param(SHOP, "no.shop.svc.cluster.local", NXDOMAIN, id="no such service"),
        pytest.param(SHOP, "web.cluster.local", NXDOMAIN, id="not a Kubernetes form"),
        pytest.param(BLOG, "10-1-0-11.blog.pod.cluster.local", NXDOMAIN, id="wrong stack"),
        pytest.param(SHOP, "web.shop.svc.cluster.local.example", FORWARDED, id="another domain"),
        pytest.param(SHOP, "secret", FORWARDED, id="on another network"),
        pytest.param(BLOG, "store", FORWARDED, id="alias on another network"),
        pytest.param(SHOP, "secret.default.svc.cluster.local", NXDOMAIN, id="unreachable FQDN"),
        pytest.param(SHOP, "example.com", FORWARDED, id="external name"),
        pytest.param(SHOP, "tasks.example", FORWARDED, id="tasks of an unknown service"),
        pytest.param(SHOP, "", FORWARDED, id="the root"),
        pytest.param(SHOP, ".", FORWARDED, id="only a dot"),
        pytest.param(SHOP, "a." * 200, NXDOMAIN, id="too long"),
    ],
)  # fmt: skip
def test_name_resolution(scope: ClientScope, name: str, expected: Answer | None) -> None:
    assert answer(ZONE, scope, name, "A") == expected


@pytest.mark.parametrize("kind", ["AAAA", "MX", "TXT", "PTR", "SRV"])
def test_an_existing_name_has_no_records_of_other_types(kind: str) -> None:
    assert answer(ZONE, SHOP, "web", kind) == NODATA


def test_the_clients_first_shared_network_is_used() -> None:
    back_first = ClientScope(("back", "front"), "shop")
    assert answer(ZONE, back_first, "tasks.db", "A") == a("10.2.0.21", "10.2.0.22")


def test_the_cluster_domain_is_configurable() -> None:
    zone = Zone(SERVICES, domain="Swarm.Example.")
    assert answer(zone, BLOG, "web.shop.svc.swarm.example", "A") == a("10.1.0.200")
    assert answer(zone, BLOG, "web.shop.svc.cluster.local", "A") is FORWARDED


# --- SRV records


def srv(port: int, *names: str) -> tuple[ServiceRecord, ...]:
    return tuple(ServiceRecord(port, name) for name in names)


@pytest.mark.parametrize(
    ("name", "expected"),
    [
        pytest.param("_http._tcp.web.shop.svc.cluster.local",
                     srv(8080, "web.shop.svc.cluster.local"), id="VIP"),
        pytest.param("_stats._udp.web", srv(8125, "web.shop.svc.cluster.local"), id="udp"),
        pytest.param("_s1ap._sctp.web", srv(36412, "web.shop.svc.cluster.local"), id="sctp"),
        pytest.param("_8080._tcp.web", srv(8080, "web.shop.svc.cluster.local"), id="by its number"),
        pytest.param("_http._tcp.db", srv(8080, "db-0.db.shop.svc.cluster.local",
                                          "db-1.db.shop.svc.cluster.local"), id="headless"),
        pytest.param("_http._udp.web", None, id="the other protocol"),
        pytest.param("_nosuch._tcp.web", None, id="no such port"),
        pytest.param("_http._tcp.no.shop.svc.cluster.local", None, id="no such service"),
    ],
)  # fmt: skip
def test_srv_records(name: str, expected: tuple[ServiceRecord, ...] | None) -> None:
    response = answer(ZONE, SHOP, name, "SRV")
    assert response == NXDOMAIN if expected is None else response is not None
    assert response is not None
    assert response.records == (expected or ())


def test_srv_answers_include_the_target_addresses() -> None:
    response = answer(ZONE, SHOP, "_http._tcp.db", "SRV")
    assert response is not None
    for name, record in response.additional:
        assert answer(ZONE, SHOP, name, "A") == Answer((record,))
    assert [name for name, _ in response.additional] == [
        record.name for record in response.records if isinstance(record, ServiceRecord)
    ]


# --- PTR records


@pytest.mark.parametrize(
    ("scope", "address", "expected"),
    [
        (SHOP, "10.1.0.200", "web.shop.svc.cluster.local"),
        (SHOP, "10.1.0.12", "10-1-0-12.web.shop.svc.cluster.local"),
        (SHOP, "10.2.0.22", "db-1.db.shop.svc.cluster.local"),
        (STACKLESS, "10.1.0.51", "10-1-0-51.lone.default.svc.cluster.local"),
    ],
    ids=["a service", "a task", "a task with a name", "stackless"],
)
def test_ptr_records(scope: ClientScope, address: str, expected: str) -> None:
    response = answer(ZONE, scope, reverse_name(address), "PTR")
    assert response == Answer((PointerRecord(expected),))


@pytest.mark.parametrize(
    ("scope", "name", "expected"),
    [
        pytest.param(SHOP, "99.0.1.10.in-addr.arpa", NXDOMAIN, id="unassigned, own network"),
        pytest.param(SHOP, "61.0.3.10.in-addr.arpa", FORWARDED, id="on another network"),
        pytest.param(SHOP, "1.1.1.1.in-addr.arpa", FORWARDED, id="external"),
        pytest.param(SHOP, "1.10.in-addr.arpa", FORWARDED, id="half an address"),
        pytest.param(SHOP, "300.0.1.10.in-addr.arpa", FORWARDED, id="no address"),
        pytest.param(SHOP, "b.a.ip6.arpa", FORWARDED, id="half an IPv6 address"),
    ],
)
def test_reverse_names_without_a_record(
    scope: ClientScope, name: str, expected: Answer | None
) -> None:
    assert answer(ZONE, scope, name, "PTR") == expected


@given(st.ip_addresses())
def test_reverse_names_round_trip(address: object) -> None:
    assert parse_reverse_name(reverse_name(str(address))) == str(address)


# --- client scopes


def test_a_local_task_is_identified_by_its_address() -> None:
    zone = Zone(SERVICES, [task(90), task(91, service_id="id-lone")])
    assert zone.client_scope("front", "10.1.0.90") == ClientScope(("front",), "shop")
    assert zone.client_scope("front", "10.1.0.91") == ClientScope(("front",))


def test_a_task_of_another_node_on_the_same_engine_is_identified() -> None:
    assert ZONE.client_scope("front", "10.1.0.21") == ClientScope(("front", "back"), "shop")


def test_an_unknown_client_on_a_network_sees_only_that_network() -> None:
    assert ZONE.client_scope("front", "10.1.0.77") == ClientScope(("front",))


def test_a_client_outside_the_network_has_no_scope() -> None:
    assert ZONE.client_scope("front", "192.168.7.7") is None
    assert ZONE.client_scope("unknown", "10.1.0.77") is None


def test_an_exited_task_loses_its_scope() -> None:
    ended = task(90)
    ended.status.CopyFrom(TaskStatus(state=TASK_STATE_FAILED))
    assert Zone(SERVICES, [ended]).client_scope("front", "10.1.0.90") == ClientScope(("front",))


# --- properties

NAMES = st.sampled_from(["web", "db", "api", "db-0", "tasks"])
STACKS = st.sampled_from(["", "shop", "blog", "web"])
NETWORKS = st.sets(st.sampled_from(sorted(NETS)), max_size=3)


@st.composite
def swarms(draw: st.DrawFn) -> list[ServiceEndpoints]:
    numbers = iter(range(1, 250))
    services = {}
    for _ in range(draw(st.integers(0, 6))):
        stack, short = draw(STACKS), draw(NAMES)
        name = f"{stack}_{short}" if stack else short
        networks = {key: next(numbers) if draw(st.booleans()) else 0 for key in draw(NETWORKS)}
        tasks = [next(numbers) for _ in range(draw(st.integers(0, 3)))]
        stateful = draw(st.booleans())
        aliases = draw(st.lists(NAMES, max_size=2))
        services[name] = service(name, stack, networks, tasks, aliases=aliases, stateful=stateful)
    return list(services.values())


SCOPES = st.builds(ClientScope, NETWORKS.map(tuple), STACKS)
QUERIES = st.one_of(
    NAMES,
    st.builds("{}.{}".format, NAMES, st.one_of(NAMES, STACKS)),
    st.builds("tasks.{}".format, NAMES),
    st.builds("{}.{}.svc.cluster.local".format, NAMES, STACKS),
    st.text(alphabet="abwetdks.-_0", max_size=30),
)


def _addresses(response: Answer | None) -> list[str]:
    records = response.records if response else ()
    return [record.address for record in records if isinstance(record, AddressRecord)]


@given(swarms(), SCOPES, QUERIES)
def test_answers_contain_only_addresses_on_the_clients_networks(
    services: list[ServiceEndpoints], scope: ClientScope, name: str
) -> None:
    for address in _addresses(answer(Zone(services), scope, name, "A")):
        assert any(address.startswith(NETS[key]) for key in scope.networks)


@given(swarms(), SCOPES, QUERIES)
def test_names_are_case_insensitive(
    services: list[ServiceEndpoints], scope: ClientScope, name: str
) -> None:
    zone = Zone(services)
    assert answer(zone, scope, name.upper(), "A") == answer(zone, scope, name, "A")


@given(swarms(), SCOPES, QUERIES)
def test_ptr_names_resolve_back_to_their_address(
    services: list[ServiceEndpoints], scope: ClientScope, name: str
) -> None:
    zone = Zone(services)
    for address in _addresses(answer(zone, scope, name, "A")):
        reverse = answer(zone, scope, reverse_name(address), "PTR")
        assert reverse is not None
        [pointer] = reverse.records
        assert isinstance(pointer, PointerRecord)
        assert address in _addresses(answer(zone, scope, pointer.name, "A"))


def test_a_load_balancer_takes_precedence_over_a_service_with_the_same_name() -> None:
    zone = Zone([*SERVICES, BALANCER])
    for name in ("web", "web.shop", "shop_web", "web.shop.svc.cluster.local"):
        assert answer(zone, SHOP, name, "A") == a("10.1.0.240")
    assert answer(zone, SHOP, "tasks.web", "A") == a("10.1.0.13")
    assert zone.client_scope("front", "10.1.0.13") == ClientScope(("front",), "shop")


@pytest.mark.parametrize(("own", "expected"), [("10.1.0.240", 80), ("", 8080)])
def test_srv_uses_the_load_balancer_port_with_a_vip_and_the_target_port_without(
    own: str, expected: int
) -> None:
    balancer = ServiceEndpoints()
    balancer.CopyFrom(BALANCER)
    balancer.networks[0].virtual_address = own
    found = answer(Zone([balancer]), SHOP, "_http._tcp.web", "SRV")
    assert found is not None
    assert [record.port for record in found.records if isinstance(record, ServiceRecord)] == [
        expected
    ]


@pytest.mark.parametrize(
    ("target", "expected"),
    [
        ("db.example.com", Answer(cname="db.example.com")),
        ("web.shop.svc.cluster.local.", a("10.1.0.200")),
        ("alias.shop", Answer(cname="alias.shop")),
    ],
    ids=["external", "in-cluster", "itself"],
)
def test_external_names_are_aliases(target: str, expected: Answer) -> None:
    alias = service("shop_alias", "shop", {"front": 0})
    alias.balancer.SetInParent()
    alias.external_name = target
    assert answer(Zone([*SERVICES, alias]), SHOP, "alias", "A") == expected


def asked_by_blog(name: str, **rules) -> Answer | None:
    client = service("blog_app", "blog", {"front": 210}, [60])
    client.MergeFrom(ServiceEndpoints(**rules))
    scope = ClientScope(("front",), "blog", task=ClientTask(client.id, client.members[0]))
    return answer(Zone((*SERVICES, client)), scope, name, "A")


@pytest.mark.parametrize(
    "rules",
    [{"own_names": ["db", "lone", "web"]}, {"has_only_own_names": True}],
    ids=["file", "pod"],
)
def test_a_stacks_own_name_never_resolves_to_another_stack(rules) -> None:
    assert asked_by_blog("db") == DB_TASKS
    for name in ("db", "tasks.db", "lone"):
        assert asked_by_blog(name, **rules) in {FORWARDED, NXDOMAIN}
    assert asked_by_blog("web", **rules) == a("10.1.0.202")
    assert asked_by_blog("db.shop", **rules) == asked_by_blog("shop_db", **rules) == DB_TASKS
