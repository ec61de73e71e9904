"""Services send traffic to written endpoints, but never to what their namespace does not own."""

import yaml

from swarmpy.core.dns.answer import answer
from swarmpy.core.dns.records import ClientScope
from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.manual_endpoints import with_external_endpoints
from swarmpy.core.network.overlay import default_gateway
from swarmpy.core.routes.entry import table_entries
from swarmpy.manager.dispatcher.balancers import compute_endpoints
from swarmpy.manager.queries.route_status import problems_of_route
from swarmpy.pb.objects_pb2 import NodeSubnet
from swarmpy.pb.specs_pb2 import NetworkSpec
from tests.kubernetes.apiserver.simulated import (
    CORE,
    MERGE_PATCH,
    SimulatedApi,
    account_with,
    with_api,
)

OUTSIDE = "198.51.100.7"
ENDPOINTS = f"{CORE}/endpoints"
SLICES = "/apis/discovery.k8s.io/v1/namespaces/shop/endpointslices"
SERVICES = """
apiVersion: v1
kind: Service
metadata: {name: db}
spec: {type: NodePort, ports: [{name: sql, port: 80, nodePort: 30080}]}
---
apiVersion: v1
kind: Service
metadata: {name: peers}
spec: {clusterIP: None}
---
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata: {name: db}
spec: {defaultBackend: {service: {name: db, port: {number: 80}}}}
"""


async def start_pod(api, namespace, name):
    """Start a pod on w1, and return its address."""
    url = f"/api/v1/namespaces/{namespace}/pods"
    container = {"name": "c", "image": "swarmpy/hello:1", "ports": [{"containerPort": 5432}]}
    spec = {"containers": [container], "nodeName": "w1"}
    assert (await api("POST", url, {"metadata": {"name": name}, "spec": spec})).code == 201
    await api.swarm.run_for(8)
    return (await api("GET", f"{url}/{name}")).body["status"]["podIP"]


def subsets(*addresses, **more):
    listed = [{"ip": address} for address in addresses]
    return {"subsets": [{"addresses": listed, "ports": [{"name": "sql", "port": 5432}], **more}]}


async def targets(api):
    """Return the targets of the VIP and of the node port, as the data plane of w1 has them."""
    await api.swarm.run_for(3)
    vip = (await api("GET", f"{CORE}/services/db")).body["spec"]["clusterIP"]
    plane = api.swarm.hosts["w1"].data_plane
    by_vip = [ends for port, ends in plane.tables[-1].ports.items() if port.address == vip]
    return {end for ends in by_vip for end in ends}, len(plane.reachable(30080))


def as_served(api, name):
    view = api.store.view
    row = view.load_balancers.resolve(f"shop_{name}")
    return with_external_endpoints("", compute_endpoints(view, row.id, view.nodes.by_id()))


def test_traffic_goes_to_own_pods_and_external_addresses():
    async def scenario(api):
        await api.apply_text(SERVICES)
        own = await start_pod(api, "shop", "own")
        unready = {"notReadyAddresses": [{"ip": "198.51.100.9"}]}
        body = {"metadata": {"name": "db"}, **subsets(own, OUTSIDE, **unready)}
        assert (await api("POST", ENDPOINTS, body)).warnings == []
        assert await targets(api) == ({(own, 5432), (OUTSIDE, 5432)}, 2)
        [remote] = [
            one for one in api.swarm.hosts["w2"].data_plane.reachable(30080) if one.host == OUTSIDE
        ]
        assert remote.port == 5432
        [route] = api.store.view.routes
        assert problems_of_route(api.store.view, route, 0) == []
        [entry] = table_entries(route, {"shop_db": as_served(api, "db")}, "w2")
        assert (OUTSIDE, 5432) in {(one.host, one.port) for one in entry.pools[0][1].upstreams}
        [mirrored] = (await api("GET", SLICES)).body["items"]
        assert [one["conditions"]["ready"] for one in mirrored["endpoints"]] == [True, True, False]

        labels = {"kubernetes.io/service-name": "peers"}
        named = [{"addresses": [own], "hostname": "a"}, {"addresses": [OUTSIDE], "hostname": "b"}]
        body = {"metadata": {"name": "p", "labels": labels}, "addressType": "IPv4"}
        assert (await api("POST", SLICES, body | {"endpoints": named})).code == 201
        peers = as_served(api, "peers")
        zone, scope = Zone([peers]), ClientScope((peers.networks[0].network_id,), "other")
        for name, expected in (("", {own, OUTSIDE}), ("a.", {own}), ("b.", {OUTSIDE})):
            found = answer(zone, scope, f"{name}peers.shop.svc.cluster.local", "A")
            assert {record.address for record in found.records} == expected
        assert answer(zone, scope, "b", "A") is None

        await api("DELETE", f"{ENDPOINTS}/db")
        assert await targets(api) == (set(), 0)

    with_api(scenario, populated=False)


def test_addresses_of_others_are_refused_and_get_no_traffic():
    async def scenario(api):
        await api.apply_text(SERVICES)
        await start_pod(api, "shop", "own")
        foreign = await start_pod(api, "bank", "vault")
        service = {"metadata": {"name": "vault"}, "spec": {"ports": [{"port": 80}]}}
        vip = (await api("POST", "/api/v1/namespaces/bank/services", service)).body["spec"]
        api.swarm.hosts["w2"].overlay.around = [
            NodeSubnet(subnet="172.17.0.0/16", interface="docker0"),
            NodeSubnet(subnet="198.51.100.0/24", interface="eth1", addresses=["198.51.100.2"]),
        ]
        await api.swarm.run_for(65)
        subnet = api.store.view.networks.resolve("pods").subnet
        internal = (
            foreign,
            vip["clusterIP"],
            default_gateway(subnet),
            "172.17.0.5",
            "198.51.100.2",
        )
        rule = {"apiGroups": [""], "resources": ["endpoints"], "verbs": ["*"]}
        operator = SimulatedApi(api.swarm, await account_with(api, rule))
        async with operator.client:
            for address, code in (
                *((address, 403) for address in internal),
                *((address, 422) for address in ("127.0.0.1", "169.254.0.9", "::ffff:127.0.0.1")),
                (OUTSIDE, 201),
            ):
                body = {"metadata": {"name": "db"}, **subsets(address)}
                assert (await operator("POST", ENDPOINTS, body)).code == code, address
            change = subsets(OUTSIDE, *internal)
            reply = await api("PATCH", f"{ENDPOINTS}/db", change, MERGE_PATCH)
            assert len(reply.warnings) == len(internal)
            assert await targets(api) == ({(OUTSIDE, 5432)}, 1)
            lock = {"metadata": {"annotations": {"leader": "a"}}}
            assert (await operator("PATCH", f"{ENDPOINTS}/db", lock, MERGE_PATCH)).code == 200

        api.swarm.hosts["w2"].overlay.around[1].addresses.append(OUTSIDE)  # a node takes it over
        await api.swarm.run_for(65)
        assert await targets(api) == (set(), 0)
        url = "/api/v1/namespaces/default/endpoints/kubernetes"
        assert (await api("PATCH", url, subsets(OUTSIDE), MERGE_PATCH)).code == 403

    with_api(scenario, populated=False)


def test_an_address_gets_no_traffic_once_another_namespace_has_it():
    async def scenario(api):
        await api.client.create_network(NetworkSpec(name="pods", subnet="10.244.0.0/28"))
        await api.apply_text(SERVICES)
        await start_pod(api, "bank", "client")
        address = await start_pod(api, "shop", "own")
        await api("POST", ENDPOINTS, {"metadata": {"name": "db"}, **subsets(address)})
        assert await targets(api) == ({(address, 5432)}, 1)
        await api("DELETE", f"{CORE}/pods/own")
        assert await targets(api) == (set(), 0)
        plane = api.swarm.hosts["w1"].data_plane
        plane.tables[:-1] = []
        for number in range(20):
            if await start_pod(api, "bank", f"p{number}") == address:
                break
            await api("DELETE", f"/api/v1/namespaces/bank/pods/p{number}")
        else:
            raise AssertionError("the address was not reused")
        assert await targets(api) == (set(), 0)
        assert not any(address in str(table.ports) for table in plane.tables)

    with_api(scenario, populated=False)


def test_a_selector_decides_the_addresses_of_annotated_endpoints():
    async def scenario(api):
        service = yaml.safe_load(SERVICES.partition("---")[0])
        service["spec"]["selector"] = {"app": "none"}
        await api.apply_text(yaml.safe_dump(service))
        await start_pod(api, "shop", "client")
        change = {"metadata": {"annotations": {"leader": "a"}}, **subsets(OUTSIDE)}
        reply = await api("PATCH", f"{ENDPOINTS}/db", change, MERGE_PATCH)
        assert reply.body["metadata"]["annotations"] == {"leader": "a"}
        assert "subsets" not in reply.body
        assert await targets(api) == (set(), 0)

    with_api(scenario, populated=False)
