"""A node's routing table: published ports, and the VIPs on its networks."""

from swarmpy.core.network.endpoints import service_endpoints
from swarmpy.core.network.routing import Endpoint, Listener, LocalNode, Vip, routing_table
from swarmpy.pb.dispatcher_pb2 import (
    Backend,
    Frontend,
    ServiceEndpoints,
    ServiceMember,
    ServiceNetwork,
)
from swarmpy.pb.objects_pb2 import Network, NetworkAddress
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, PortBinding, PortConfig
from tests.core.scheduler.placement_builders import mesh, node, routed, service, task

OVERLAY = Network(id="o", spec=NetworkSpec(name="o", driver="overlay"), subnet="10.5.0.0/24")
BRIDGE = Network(id="b", spec=NetworkSpec(name="b", driver="bridge"), subnet="10.6.0.0/24")
LOCAL_NODE = LocalNode("n1", {"o": OVERLAY, "b": BRIDGE})
V_OVERLAY, V_BRIDGE = Vip("10.5.0.9", "10.5.0.0/24"), Vip("10.6.0.9", "10.6.0.0/24")


def member(number: int) -> ServiceMember:
    return ServiceMember(
        task_id=f"t{number}",
        node_id=f"n{number}",
        addresses=[
            NetworkAddress(network_id="o", address=f"10.5.0.{number}/24"),
            NetworkAddress(network_id="b", address=f"10.6.0.{number}/24"),
        ],
    )


def balancer(*members: ServiceMember) -> ServiceEndpoints:
    networks = [
        ServiceNetwork(network_id="o", virtual_address="10.5.0.9"),
        ServiceNetwork(network_id="b", virtual_address="10.6.0.9"),
    ]
    return ServiceEndpoints(id="s", networks=networks, members=members)


def test_a_vip_has_all_tasks_on_an_overlay_and_only_local_tasks_on_a_bridge() -> None:
    table = routing_table([balancer(member(2), member(1))], LOCAL_NODE)
    assert table.virtual == {V_OVERLAY: ("10.5.0.1", "10.5.0.2"), V_BRIDGE: ("10.6.0.1",)}


def test_a_node_has_no_vips_for_networks_it_is_not_on() -> None:
    assert not routing_table([balancer(member(1))], LocalNode("n1")).virtual
    table = routing_table([balancer(member(1))], LocalNode("n1", {"b": BRIDGE}))
    assert table.virtual == {V_BRIDGE: ("10.6.0.1",)}


def test_a_vip_without_tasks_is_kept_and_a_headless_service_has_none() -> None:
    assert routing_table([balancer()], LOCAL_NODE).virtual == {V_OVERLAY: (), V_BRIDGE: ()}
    dns = ServiceEndpoints(id="s", networks=[ServiceNetwork(network_id="o")], members=[member(1)])
    assert not routing_table([dns], LOCAL_NODE).virtual


def test_a_task_of_this_node_is_reached_at_its_own_address() -> None:
    backends = [
        Backend(
            task_id="a", node_id="n1", host="192.0.2.1", port=32768, address="172.17.0.2", target=80
        ),
        Backend(
            task_id="b", node_id="n2", host="192.0.2.2", port=32769, address="172.17.0.2", target=80
        ),
    ]
    port = PortConfig(target=80, published=8080)
    table = routing_table(
        [ServiceEndpoints(id="s", frontends=[Frontend(port=port, backends=backends)])], LOCAL_NODE
    )
    assert table.endpoints[Listener("tcp", 8080)] == (
        Endpoint("192.0.2.1", 32768, "a", is_local=True, address="172.17.0.2", target=80),
        Endpoint("192.0.2.2", 32769, "b"),
    )


def test_backends_include_the_tasks_own_address() -> None:
    t = task("t", on="n1", state=TASK_STATE_RUNNING)
    t.status.ports.append(PortBinding(target=80, host_port=4000, address="172.17.0.2"))
    row = service("web", mesh(8080), holds=[mesh(8080)])
    (frontend,) = service_endpoints(row, [t], {"n1": node("n1")}).frontends
    assert [(backend.port, backend.address) for backend in frontend.backends] == [
        (4000, "172.17.0.2")
    ]


def test_without_overlay_support_a_vip_has_only_local_tasks() -> None:
    here = LocalNode("n1", LOCAL_NODE.networks, supports_overlays=False)
    table = routing_table([balancer(member(2), member(1))], here)
    assert table.virtual[V_OVERLAY] == ("10.5.0.1",)


def test_a_routed_port_has_backends_but_no_listener() -> None:
    t = task("t", on="n1", state=TASK_STATE_RUNNING)
    t.status.ports.append(PortBinding(target=80, host_port=4000))
    endpoints = service_endpoints(
        service("web", routed(80), holds=[routed(80)]), [t], {"n1": node("n1")}
    )
    assert [backend.port for backend in endpoints.frontends[0].backends] == [4000]
    assert not routing_table([endpoints], LOCAL_NODE).endpoints
