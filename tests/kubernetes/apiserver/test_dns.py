"""The names of the objects in dns.yaml, and their agreement with Endpoints.

Sources: https://github.com/kubernetes/dns/blob/master/docs/specification.md (section numbers), and
https://kubernetes.io/docs/concepts/services-networking/dns-pod-service/.
"""

from contextlib import aclosing
from dataclasses import astuple, dataclass
from pathlib import Path

import pytest

from swarmpy.client.watch.cache import ObjectCache
from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.query import dashed
from swarmpy.core.dns.records import ClientScope
from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.kubernetes_service import pod_network, relay_endpoints, service_address
from swarmpy.core.network.overlay import gateway_of
from swarmpy.manager.dispatcher.balancers import compute_endpoints
from tests.core.dns.names import reverse_name
from tests.kubernetes.apiserver.simulated import (
    APPS,
    CORE,
    MERGE_PATCH,
    SimulatedApi,
    account_with,
    with_api,
)

MANIFEST = Path(__file__).with_name("dns.yaml").read_text()
SHOP = "shop.svc.cluster.local"
NXDOMAIN, FORWARDED = "NXDOMAIN", "forwarded"


@dataclass(frozen=True)
class Cluster:
    zone: Zone
    network_id: str
    values: dict[str, str]
    """Object name -> its address. `NAME_dashed` and `NAME_reverse` are its other forms."""
    pods: dict[str, dict]
    endpoints: dict[str, dict]

    def query(self, name, record_type, namespace="shop"):
        scope = ClientScope((self.network_id,), namespace)
        found = answer(self.zone, scope, name.format_map(self.values), record_type)
        if found is None or not found.exists:
            return FORWARDED if found is None else NXDOMAIN
        if found.cname:
            return [f"CNAME {found.cname}"]
        return sorted(" ".join(map(str, astuple(record))) for record in found.records)


async def observe(api):
    async def listed(plural):
        items = (await api("GET", f"{CORE}/{plural}")).body["items"]
        return {item["metadata"]["name"]: item for item in items}

    view = api.store.view
    network, rows = pod_network(view.networks), (*view.services, *view.load_balancers)
    served = (compute_endpoints(view, row.id, view.nodes.by_id()) for row in rows)
    zone = Zone([*filter(None, served), relay_endpoints(network, "w1", 1)])
    pods = {
        name if name.startswith("db-") else name.partition("-")[0]: pod
        for name, pod in (await listed("pods")).items()
    }
    addresses = {
        "kubernetes": service_address(network.subnet),
        "gateway": gateway_of(network),
        **{name: one["spec"].get("clusterIP") for name, one in (await listed("services")).items()},
        **{name: one["status"].get("podIP") for name, one in pods.items()},
    }
    if "exporter" in pods:
        addresses["node"] = pods["exporter"]["status"]["hostIP"]
    values = {}
    for name, address in addresses.items():
        values[name] = address
        if address and address[0].isdigit():
            values |= {f"{name}_dashed": dashed(address), f"{name}_reverse": reverse_name(address)}
    return Cluster(zone, network.id, values, pods, await listed("endpoints"))


@pytest.fixture(scope="module")
def cluster():
    found = []

    async def scenario(api):
        await api.apply_text(MANIFEST)
        await api.swarm.run_for(20)
        found.append(await observe(api))

    with_api(scenario, populated=False)
    return found[0]


def both(template):
    return [template.format(f"db-{ordinal}") for ordinal in (0, 1)]


PROBES = {
    "2.1 case": ("WEB.Shop.SVC.Cluster.Local", "A", ["{web}"]),
    "2.2 version": ("dns-version.cluster.local", "TXT", ["1.0.1"]),
    "2.3.1 cluster IP": (f"web.{SHOP}", "A", ["{web}"]),
    "2.3.1 no ready pod": (f"idle.{SHOP}", "A", ["{idle}"]),
    "2.3.1 API": ("kubernetes.default.svc.cluster.local", "A", ["{kubernetes}"]),
    "2.3.2 SRV": (f"_http._tcp.web.{SHOP}", "SRV", [f"80 web.{SHOP}"]),
    "2.3.2 other protocol": (f"_http._udp.web.{SHOP}", "SRV", NXDOMAIN),
    "2.3.3 PTR": ("{web_reverse}", "PTR", [f"web.{SHOP}"]),
    "2.3.3 API": ("{kubernetes_reverse}", "PTR", ["kubernetes.default.svc.cluster.local"]),
    "2.4.1 headless": (f"members.{SHOP}", "A", ["{db-0}", "{db-1}"]),
    "2.4.1 no ready pod": (f"strict.{SHOP}", "A", NXDOMAIN),
    "2.4.1 hostname": (f"db-1.members.{SHOP}", "A", ["{db-1}"]),
    "2.4.1 other family": (f"members.{SHOP}", "AAAA", []),
    "2.4.1 hostNetwork": (f"exporters.{SHOP}", "A", ["{node}"]),
    "2.4.2 SRV": (f"_sql._tcp.members.{SHOP}", "SRV", both(f"5432 {{}}.members.{SHOP}")),
    "2.4.2 UDP": (f"_stats._udp.members.{SHOP}", "SRV", both(f"8125 {{}}.members.{SHOP}")),
    "2.4.3 serviceName": ("{db-0_reverse}", "PTR", [f"db-0.members.{SHOP}"]),
    "2.4.3 subdomain": ("{named_reverse}", "PTR", [f"foo.sub.{SHOP}"]),
    "2.4.3 no hostname": ("{unnamed_reverse}", "PTR", [f"{{unnamed_dashed}}.sub.{SHOP}"]),
    "2.5 ExternalName": (f"outside.{SHOP}", "A", ["CNAME www.example.com"]),
    "2.6 pod": ("{starting_dashed}.shop.pod.cluster.local", "A", ["{starting}"]),
    "2.6 any address": ("192-0-2-7.shop.pod.cluster.local", "A", ["192.0.2.7"]),
    "2.6 no address": ("192-0-2-256.shop.pod.cluster.local", "A", NXDOMAIN),
    "own namespace": ("web.search.cluster.local", "A", ["{web}"]),
    "with namespace": ("web.shop", "A", ["{web}"]),
    "with svc": ("web.shop.svc", "A", ["{web}"]),
    "other namespace": ("web.blog.svc.cluster.local", "A", NXDOMAIN),
    "ClusterFirst": ("www.example.com", "A", FORWARDED),
    "address below a Service": (f"{{db-0_dashed}}.web.{SHOP}", "A", ["{db-0}"]),
    "hostname and subdomain": (f"foo.sub.{SHOP}", "A", ["{named}"]),
    "short form": ("foo.sub", "A", ["{named}"]),
    "subdomain of another Service": (f"bar.sub.{SHOP}", "A", NXDOMAIN),
    "subdomain without a Service": (f"bar.absent.{SHOP}", "A", NXDOMAIN),
    "indexed Job": (f"rank-0.sub.{SHOP}", "A", ["{rank}"]),
    "published while starting": (f"peers.{SHOP}", "A", ["{starting}"]),
    "named while starting": (f"new.peers.{SHOP}", "A", ["{starting}"]),
    "reverse name while starting": ("{starting_reverse}", "PTR", [f"new.peers.{SHOP}"]),
    "unpublished while starting": (f"{{starting_dashed}}.strict.{SHOP}", "A", NXDOMAIN),
    # Conventions of CoreDNS that charts use.
    "SRV of all ports": (
        f"members.{SHOP}",
        "SRV",
        [*both(f"5432 {{}}.members.{SHOP}"), *both(f"8125 {{}}.members.{SHOP}")],
    ),
    "SRV without ports": (f"peers.{SHOP}", "SRV", [f"0 new.peers.{SHOP}"]),
    "SRV of a cluster IP": (f"web.{SHOP}", "SRV", [f"80 web.{SHOP}"]),
    "kube-dns": ("kube-dns.kube-system.svc.cluster.local", "A", ["{gateway}"]),
    # The differences in docs/reference/kubernetes.md.
    "workload name": (f"unnamed.{SHOP}", "AAAA", []),
    "pod name below any Service": (f"db-0.other.{SHOP}", "A", ["{db-0}"]),
    "ExternalName in the cluster": (f"inside.{SHOP}", "A", ["{web}"]),
}


@pytest.mark.parametrize(("name", "record_type", "expected"), PROBES.values(), ids=PROBES)
def test_each_statement_holds(cluster, name, record_type, expected):
    if isinstance(expected, list):
        expected = sorted(text.format_map(cluster.values) for text in expected)
    assert cluster.query(name, record_type) == expected
    if name.endswith(SHOP):
        assert cluster.query(name, record_type, namespace="blog") == expected


def test_a_short_name_falls_back_to_other_namespaces(cluster):
    assert cluster.query("members", "A", namespace="blog") == cluster.query("members", "A")


def ready(endpoints):
    return [one for subset in endpoints.get("subsets", ()) for one in subset.get("addresses", ())]


def test_nodes_get_the_addresses_and_hostnames_of_the_endpoints(cluster):
    for service in (one for one in cluster.zone.services if one.name.startswith("shop_")):
        if service.HasField("balancer") and not service.external_name:
            listed = ready(cluster.endpoints[service.name.removeprefix("shop_")])
            assert {(one["ip"], one.get("hostname", "")) for one in listed} == {
                (member.addresses[0].address.partition("/")[0], member.dns_label)
                for member in service.members
            }, service.name
    assert [len(ready(cluster.endpoints[name])) for name in ("announce", "idle")] == [1, 0]


def test_a_stateful_pod_shows_its_hostname_and_subdomain(cluster):
    spec = cluster.pods["db-1"]["spec"]
    assert (spec["hostname"], spec["subdomain"]) == ("db-1", "members")


def test_nodes_send_traffic_to_a_starting_pod_only_if_its_service_publishes_it():
    async def scenario(api):
        services, pods = [], []
        for text in MANIFEST.split("---\n"):
            (services if "kind: Service" in text else pods).append(text)
        for texts in (services, pods):  # so that the change of a task has to reach the nodes
            await api.apply_text("---\n".join(one for one in texts if "starting" in one))
            await api.swarm.run_for(10)
        found = await observe(api)
        host = api.swarm.hosts[found.pods["starting"]["spec"]["nodeName"]]
        ports = host.data_plane.tables[-1].ports
        targets = {port.address: ends for port, ends in ports.items()}
        assert targets[found.values["announce"]] == ((found.values["starting"], 80),)
        assert not targets.get(found.values["idle"])

    with_api(scenario, populated=False)


def test_a_workload_of_release_0_3_keeps_its_pods_and_new_pods_get_the_subdomain():
    async def scenario(api):
        async def subdomains():
            await api.swarm.run_for(20)
            pods = (await api("GET", f"{CORE}/pods")).body["items"]
            tasks = [api.store.view.tasks.get(pod["metadata"]["uid"]) for pod in pods]
            return {task.id: (task.spec.pod.subdomain, task.pod.subdomain) for task in tasks}

        [text] = (one for one in MANIFEST.split("---\n") if "kind: Deployment" in one)
        await api.apply_text(text)
        await api.swarm.run_for(10)

        async with api.store.update() as tx:  # to what release 0.3 stored
            for row in list(tx.view.services):
                with tx.services.edit(row.id) as service:
                    service.spec.task.pod.subdomain = ""
            for row in list(tx.view.tasks):
                with tx.tasks.edit(row.id) as task:
                    task.spec.pod.subdomain = task.pod.subdomain = ""

        [old] = await subdomains()
        await api("PATCH", f"{APPS}/deployments/unnamed", {"spec": {"replicas": 2}}, MERGE_PATCH)
        found = await subdomains()
        assert found.pop(old) == ("", "")
        assert list(found.values()) == [("", "sub")]

    with_api(scenario, populated=False)


@pytest.mark.parametrize(
    ("resource", "name", "is_shown"),
    [
        ("endpoints", "kubernetes", True),
        ("endpoints", "other", False),
        ("pods", "kubernetes", False),
    ],
)
def test_the_managers_are_shown_to_those_who_may_read_the_endpoints(resource, name, is_shown):
    async def scenario(api):
        rule = {"apiGroups": [""], "resources": [resource], "resourceNames": [name]}
        account = await account_with(api, rule | {"verbs": ["get"]}, "ClusterRoleBinding")
        async with api.store.update() as tx:
            with tx.nodes.edit("m1") as node:
                node.manager.kubernetes_address = "192.0.2.1:6443"
        finder, url = SimulatedApi(api.swarm, account), "/api/v1/namespaces/default/endpoints"
        reply = await finder("GET", f"{url}/kubernetes")
        if is_shown:
            assert ready(reply.body) == [{"ip": "192.0.2.1"}]
            assert reply.body == (await api("GET", f"{url}/kubernetes")).body
        else:
            assert reply.code == 403
        cache = ObjectCache()
        async with aclosing(finder.client.watch(["nodes"])) as changes:
            cache.take(await anext(changes))
        nodes = cache.tables["nodes"].values()
        assert len(nodes) == 3
        fields = [field.name for node in nodes for field, _ in node.manager.ListFields()]
        assert fields == ["kubernetes_address"] * is_shown
        await finder.client.close()

    with_api(scenario, populated=False)
