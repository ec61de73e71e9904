"""Gossip corrects the endpoints that the managers last reported."""

import pytest

from swarmpy.core.network.gossip_endpoints import GossipedEndpoints, apply_gossip, endpoint_of
from swarmpy.pb.dispatcher_pb2 import (
    Backend,
    Frontend,
    ServiceEndpoints,
    ServiceMember,
    ServiceNetwork,
)
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    PROTOCOL_UDP,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    PortBinding,
    PortConfig,
    TaskState,
)

HOSTS = {"n1": "10.0.0.1", "n2": "10.0.0.2", "n3": "10.0.0.3"}


def balancer(**node_of: str) -> ServiceEndpoints:
    """Return the managers' endpoints for service s, given as `task=node`."""
    backends = [
        Backend(task_id=task, node_id=node, host=HOSTS[node], port=4000)
        for task, node in node_of.items()
    ]
    port = PortConfig(target=80, published=8080)
    return ServiceEndpoints(id="s", name="web", frontends=[Frontend(port=port, backends=backends)])


def endpoint(task: str, node: str, *, service: str = "s", target: int = 80) -> GossipEndpoint:
    ports = [PortBinding(target=target, host_port=5000)]
    return GossipEndpoint(
        network_id="mesh", task_id=task, service_id=service, owner_id=node, ports=ports
    )


def gossiped(*endpoints: GossipEndpoint, **more: set[str]) -> GossipedEndpoints:
    known: dict[str, list[GossipEndpoint]] = {}
    for entry in endpoints:
        known.setdefault(entry.task_id, []).append(entry)
    ever = more.pop("ever", set()) | known.keys()
    return GossipedEndpoints(endpoints=known, hosts=HOSTS, ever_seen=ever, **more)


def tasks(result: list[ServiceEndpoints]) -> list[str]:
    return [backend.task_id for backend in result[0].frontends[0].backends]


FROM_MANAGERS = balancer(a="n1", b="n2")


@pytest.mark.parametrize(
    ("known", "expected"),
    [
        pytest.param(GossipedEndpoints(), ["a", "b"], id="no gossip"),
        pytest.param(
            gossiped(endpoint("a", "n1"), endpoint("b", "n2")), ["a", "b"], id="all agree"
        ),
        pytest.param(gossiped(endpoint("a", "n1")), ["a", "b"], id="one never gossiped"),
        pytest.param(gossiped(endpoint("a", "n1"), ever={"b"}), ["a"], id="one has ended"),
        pytest.param(gossiped(endpoint("a", "n1"), down_nodes={"n2"}), ["a"], id="a node is down"),
        pytest.param(gossiped(ever={"a", "b"}), ["a", "b"], id="all gone: keep managers' list"),
        pytest.param(gossiped(endpoint("c", "n3")), ["a", "b", "c"], id="one that is new"),
        pytest.param(
            gossiped(endpoint("c", "n3"), listed={"c"}), ["a", "b"], id="removed by managers"
        ),
        pytest.param(
            gossiped(endpoint("c", "n3", service="other")), ["a", "b"], id="one of another service"
        ),
        pytest.param(
            gossiped(endpoint("c", "n3", target=81)), ["a", "b"], id="one on another port"
        ),
        pytest.param(gossiped(endpoint("c", "n9")), ["a", "b"], id="one on a node without address"),
    ],
)
def test_backends_follow_gossip(known: GossipedEndpoints, expected: list[str]) -> None:
    assert tasks(apply_gossip([FROM_MANAGERS], known)) == expected


def test_endpoints_are_reused_if_gossip_agrees() -> None:
    known = gossiped(endpoint("a", "n1"), endpoint("b", "n2"), listed={"a", "b"})
    assert apply_gossip([FROM_MANAGERS], known)[0] is FROM_MANAGERS


def test_a_task_unknown_to_managers_uses_its_gossiped_port() -> None:
    [result] = apply_gossip([FROM_MANAGERS], gossiped(endpoint("c", "n3")))
    assert result.frontends[0].backends[-1] == Backend(
        task_id="c", node_id="n3", host="10.0.0.3", port=5000, target=80
    )
    assert (result.id, result.name, result.frontends[0].port.published) == ("s", "web", 8080)


@pytest.mark.parametrize(
    ("state", "desired", "announced"),
    [
        (TASK_STATE_RUNNING, TASK_STATE_RUNNING, True),
        (TASK_STATE_STARTING, TASK_STATE_RUNNING, False),
        (TASK_STATE_FAILED, TASK_STATE_RUNNING, False),
        (TASK_STATE_RUNNING, TASK_STATE_SHUTDOWN, False),
    ],
    ids=["runs", "starts", "has failed", "is being stopped"],
)
def test_a_node_announces_tasks_that_are_running_and_desired_to_run(
    state: TaskState.ValueType, desired: TaskState.ValueType, announced: bool
) -> None:
    ports = [PortBinding(target=53, host_port=4053, protocol=PROTOCOL_UDP)]
    status = TaskStatus(state=state, ports=ports)
    task = Task(id="t", service_id="s", desired_state=desired, status=status)
    reported = endpoint_of(task)
    assert (reported is not None) is announced
    if reported is not None:
        assert (reported.task_id, reported.service_id, list(reported.ports)) == ("t", "s", ports)


def test_a_task_without_ports_is_not_announced() -> None:
    status = TaskStatus(state=TASK_STATE_RUNNING)
    assert endpoint_of(Task(id="t", desired_state=TASK_STATE_RUNNING, status=status)) is None


def member(task: str, node: str, address: str) -> ServiceMember:
    row = ServiceMember(task_id=task, node_id=node)
    row.addresses.add(network_id="back", address=address)
    return row


def on_back(task: str, node: str, address: str) -> GossipEndpoint:
    return GossipEndpoint(
        network_id="back", task_id=task, service_id="s", owner_id=node, address=address
    )


A, B = member("a", "n1", "10.5.0.1/24"), member("b", "n2", "10.5.0.2/24")


@pytest.mark.parametrize(
    ("known", "expected"),
    [
        pytest.param(GossipedEndpoints(), ["a", "b"], id="no gossip"),
        pytest.param(
            gossiped(on_back("a", "n1", "10.5.0.1/24"), ever={"b"}), ["a"], id="one ended"
        ),
        pytest.param(
            gossiped(on_back("a", "n1", "10.5.0.1/24"), down_nodes={"n2"}), ["a"], id="away"
        ),
        pytest.param(gossiped(ever={"a", "b"}), ["a", "b"], id="all gone: keep managers' list"),
        pytest.param(gossiped(on_back("c", "n3", "10.5.0.3/24")), ["a", "b", "c"], id="a new one"),
        pytest.param(
            gossiped(on_back("c", "n3", "10.5.0.3/24"), listed={"c"}),
            ["a", "b"],
            id="removed by managers",
        ),
    ],
)
def test_members_follow_gossip(known: GossipedEndpoints, expected: list[str]) -> None:
    network = ServiceNetwork(network_id="back", virtual_address="10.5.0.9")
    reported = ServiceEndpoints(
        id="s", name="web", stack="shop", networks=[network], members=[A, B]
    )
    [result] = apply_gossip([reported], known)
    assert [one.task_id for one in result.members] == expected
    assert (result.name, result.stack, list(result.networks)) == ("web", "shop", [network])


def test_a_member_unknown_to_managers_has_all_its_addresses() -> None:
    front = GossipEndpoint(
        network_id="front", task_id="c", service_id="s", owner_id="n3", address="10.6.0.3/24"
    )
    reported = ServiceEndpoints(id="s", members=[A])
    [result] = apply_gossip([reported], gossiped(on_back("c", "n3", "10.5.0.3/24"), front))
    assert [(address.network_id, address.address) for address in result.members[1].addresses] == [
        ("back", "10.5.0.3/24"),
        ("front", "10.6.0.3/24"),
    ]


def test_a_task_that_was_restarted_in_place_is_reached_at_its_new_port() -> None:
    listed = balancer(a="n1", b="n2")
    for backend in listed.frontends[0].backends:
        backend.target = 80
    [corrected] = apply_gossip([listed], gossiped(endpoint("a", "n1")))
    assert [backend.port for backend in corrected.frontends[0].backends] == [5000, 4000]
