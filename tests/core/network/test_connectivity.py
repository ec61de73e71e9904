"""Which connectivity checks a node plans for its networks, services and ports."""

import pytest

from swarmpy.core.dns.zone import Zone
from swarmpy.core.network.connectivity import (
    CHECKS_MAX,
    DISCARD_PORT,
    NAMES,
    NETWORKS_MAX,
    PUBLISHED,
    VIRTUAL,
    CheckSource,
    ConnectivityCheck,
    NodeNetworkState,
    plan_checks,
)
from swarmpy.core.network.routing import Endpoint, Listener
from swarmpy.pb.dispatcher_pb2 import BalancerOptions, Guard, VirtualPort
from swarmpy.pb.objects_pb2 import Network, Task
from swarmpy.pb.specs_pb2 import NetworkSpec
from swarmpy.pb.types_pb2 import PROTOCOL_UDP, TASK_STATE_RUNNING, TASK_STATE_STARTING
from tests.core.dns import sample_zone
from tests.core.dns.sample_zone import ZONE, service

NETWORKS = {
    key: Network(id=key, subnet=f"{prefix}0/24", spec=NetworkSpec(name=f"shop_{key}"))
    for key, prefix in sample_zone.NETS.items()
}
ENDPOINTS = (Endpoint("10.0.0.2", 32768, "shop_web-11"),)


def task(number: int, network: str = "front", *, runs: bool = True) -> Task:
    result = sample_zone.task(number, network=network)
    result.status.state = TASK_STATE_RUNNING if runs else TASK_STATE_STARTING
    return result


def checks_for(state: NodeNetworkState, purpose: str) -> list[ConnectivityCheck]:
    return [check for check in plan_checks(state)[0] if check.purpose == purpose]


def test_each_network_with_a_running_task_gets_a_dns_check_from_that_task() -> None:
    tasks = [task(77), task(78), task(79, "far"), task(80, "back", runs=False)]
    far, front = checks_for(NodeNetworkState(ZONE, tasks, NETWORKS), NAMES)
    assert front == ConnectivityCheck(
        NAMES,
        "10.1.0.254",
        53,
        CheckSource("t77", "10.1.0.77"),
        "shop_front",
        "asleep.default.svc.cluster.local",
        frozenset({"10.1.0.206"}),
    )
    assert (far.name, *far.expected) == ("secret.default.svc.cluster.local", "10.3.0.207")


def test_the_cluster_domain_is_queried_if_no_service_has_an_address() -> None:
    [check] = checks_for(NodeNetworkState(Zone(), [task(77)], NETWORKS), NAMES)
    assert (check.name, check.expected) == ("cluster.local", frozenset())


def test_networks_without_dns_are_skipped() -> None:
    assert not checks_for(
        NodeNetworkState(ZONE, [task(77)], NETWORKS, without_dns={"front"}), NAMES
    )


def test_vips_with_ready_tasks_are_checked() -> None:
    called = checks_for(NodeNetworkState(ZONE, [task(77)], NETWORKS), VIRTUAL)
    assert {check.about: (check.host, check.port) for check in called} == {
        "shop_web": ("10.1.0.200", 8080),
        "blog_web": ("10.1.0.202", DISCARD_PORT),
        "blog_green": ("10.1.0.203", DISCARD_PORT),
        "blog_blue": ("10.1.0.204", DISCARD_PORT),
        "lone": ("10.1.0.205", DISCARD_PORT),
    }


@pytest.mark.parametrize(
    ("ports", "called"),
    [
        pytest.param([VirtualPort(port=80, targets={"t": 8080})], [80], id="with endpoints"),
        pytest.param([VirtualPort(port=80)], [], id="without endpoints"),
        pytest.param(
            [VirtualPort(port=53, protocol=PROTOCOL_UDP, targets={"t": 53})], [], id="udp"
        ),
    ],
)
def test_a_load_balancer_is_checked_on_a_tcp_port_with_endpoints(
    ports: list[VirtualPort], called: list[int]
) -> None:
    balancer = service("door", "", {"front": 210}, [11])
    balancer.balancer.CopyFrom(BalancerOptions(ports=ports))
    assert [
        check.port
        for check in checks_for(NodeNetworkState(Zone([balancer]), [task(77)], NETWORKS), VIRTUAL)
    ] == called


def test_tasks_restricted_by_a_policy_are_neither_target_nor_source() -> None:
    guard = Guard(addresses=["10.1.0.77"], limits_egress=True)
    limited = NodeNetworkState(
        ZONE,
        [task(77), task(78)],
        NETWORKS,
        guards=[guard],
        limited_ids=["id-shop_web"],
        published={Listener("tcp", 8080): ENDPOINTS},
    )
    called = checks_for(limited, VIRTUAL)
    assert "shop_web" not in {check.about for check in called}
    assert {check.source for check in called} == {CheckSource("t78", "10.1.0.78")}
    assert not checks_for(limited, PUBLISHED)
    alone = NodeNetworkState(ZONE, [task(77)], NETWORKS, guards=[guard])
    assert checks_for(alone, NAMES), "policies do not restrict traffic to the node"
    assert not checks_for(alone, VIRTUAL)


def test_load_balancers_with_unready_tasks_are_skipped() -> None:
    early = service("early", "", {"front": 210}, [11])
    early.balancer.unready = True
    assert not checks_for(NodeNetworkState(Zone([early]), [task(77)], NETWORKS), VIRTUAL)


def test_published_ports_with_endpoints_are_checked() -> None:
    published = {
        Listener("tcp", 8080): ENDPOINTS,
        Listener("tcp", 8081): (),
        Listener("tcp", 8082, "10.0.0.9"): ENDPOINTS,
        Listener("udp", 53): ENDPOINTS,
    }
    state = NodeNetworkState(published=published, host="10.0.0.1")
    assert plan_checks(state) == ([ConnectivityCheck(PUBLISHED, "10.0.0.1", 8080)], [])


def test_checks_are_capped_and_the_skipped_ones_are_counted() -> None:
    many = range(NETWORKS_MAX + 2)
    networks = {
        f"n{number}": Network(id=f"n{number}", subnet=f"10.{number}.0.0/24") for number in many
    }
    tasks = []
    for number in many:
        running = Task(id=f"t{number}")
        running.status.state = TASK_STATE_RUNNING
        running.addresses.add(network_id=f"n{number}", address=f"10.{number}.0.7/24")
        tasks.append(running)
    published = {Listener("tcp", 8000 + number): ENDPOINTS for number in range(CHECKS_MAX + 3)}
    checks, left_out = plan_checks(NodeNetworkState(Zone(), tasks, networks, published=published))
    assert len(checks) == NETWORKS_MAX + CHECKS_MAX
    assert left_out == ["2 more networks", "3 more published ports"]
