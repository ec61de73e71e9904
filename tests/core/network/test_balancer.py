"""Standalone load balancers: task selection, and the endpoints sent to nodes."""

import pytest

from swarmpy.core.network.balancer import (
    balancer_endpoints,
    balancer_problem,
    has_labels,
    receives_traffic,
    target_of,
)
from swarmpy.core.network.routing import Listener, LocalNode, Vip, VirtualPort, routing_table
from swarmpy.core.validation.errors import ErrorList
from swarmpy.core.validation.network import check_balancer
from swarmpy.pb.objects_pb2 import LoadBalancer, Network, Node, Task, VirtualAddress
from swarmpy.pb.specs_pb2 import (
    CLIENT_ADDRESS_LOCAL_ONLY,
    BalancedPort,
    LoadBalancerSpec,
    NetworkAttachment,
    NetworkSpec,
)
from swarmpy.pb.types_pb2 import (
    PROTOCOL_UDP,
    TASK_STATE_PREPARING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortBinding,
    PortConfig,
    TaskState,
)

FRONT = Network(id="f", spec=NetworkSpec(name="front", driver="overlay"), subnet="10.5.0.0/24")
HERE = LocalNode("n1", {"f": FRONT})
NODES = {f"n{number}": Node(id=f"n{number}") for number in (1, 2)}
ADDRESS = "10.5.0.99"


def task(
    number: int,
    color: str = "blue",
    *,
    http: int = 8080,
    state: TaskState.ValueType = TASK_STATE_RUNNING,
    unready: bool = False,
) -> Task:
    """Return a task on node n1 or n2 with a port named http."""
    result = Task(
        id=f"t{number}",
        node_id=f"n{number % 2 + 1}",
        service_name=color,
        slot=number,
        desired_state=TASK_STATE_RUNNING,
        ports=[PortConfig(name="http", target=http)],
    )
    result.spec.labels.update({"app": "web", "color": color})
    result.addresses.add(network_id="f", address=f"10.5.0.{number}/24")
    result.status.state = state
    result.status.unready = unready
    result.status.ports.append(PortBinding(target=http, host_port=30000 + number))
    return result


def balancer(*ports: BalancedPort, **selector: str) -> LoadBalancer:
    spec = LoadBalancerSpec(
        name="front",
        selector=selector,
        ports=ports,
        networks=[NetworkAttachment(network="front", aliases=["site"])],
    )
    address = VirtualAddress(network_id="f", address=ADDRESS)
    return LoadBalancer(
        id="lb", spec=spec, ports=ports, allocated=True, virtual_addresses=[address]
    )


HTTP = BalancedPort(name="http", port=80, target_name="http")


@pytest.mark.parametrize(
    ("selector", "expected"),
    [
        ({"app": "web"}, True),
        ({"app": "web", "color": "blue"}, True),
        ({"app": "web", "color": "green"}, False),
        ({"tier": "web"}, False),
        ({}, False),
    ],
    ids=["one", "all", "one-of-two", "unknown", "none"],
)
def test_a_task_is_selected_if_it_has_all_labels(selector: dict[str, str], expected: bool) -> None:
    assert has_labels(LoadBalancerSpec(selector=selector), task(1)) is expected


def test_only_ready_tasks_get_traffic_unless_unready_is_set() -> None:
    unready, leaving = task(1, unready=True), task(2)
    leaving.desired_state = TASK_STATE_SHUTDOWN
    starting = task(3, state=TASK_STATE_PREPARING)
    for spec, expected in (
        (LoadBalancerSpec(), [False, False, False]),
        (LoadBalancerSpec(unready=True), [True, False, False]),
    ):
        assert [receives_traffic(spec, one) for one in (unready, leaving, starting)] == expected


@pytest.mark.parametrize(
    ("port", "expected"),
    [
        (BalancedPort(port=80), 80),
        (BalancedPort(port=80, target=8000), 8000),
        (BalancedPort(port=80, target_name="http"), 8080),
        (BalancedPort(port=80, target_name="admin"), 0),
    ],
    ids=["same", "other", "named", "unknown"],
)
def test_a_port_maps_to_a_target_port(port: BalancedPort, expected: int) -> None:
    assert target_of(port, task(1)) == expected


def test_a_named_target_port_is_resolved_per_task() -> None:
    tasks = [task(1), task(2, http=9090)]
    dns = BalancedPort(port=53, protocol=PROTOCOL_UDP)
    service = balancer_endpoints(balancer(HTTP, dns, app="web"), tasks, NODES, lambda _: FRONT)
    table = routing_table([service], HERE)
    assert table.virtual == {Vip(ADDRESS, "10.5.0.0/24"): ()}
    assert table.ports == {
        VirtualPort(ADDRESS, Listener("tcp", 80)): (("10.5.0.1", 8080), ("10.5.0.2", 9090)),
        VirtualPort(ADDRESS, Listener("udp", 53)): (("10.5.0.1", 53), ("10.5.0.2", 53)),
    }
    assert table.own == {"10.5.0.2"}
    assert not table.endpoints


def test_a_published_port_maps_to_the_node_ports_of_tasks() -> None:
    published = BalancedPort(port=80, target_name="http", published=8000)
    row = balancer(published, app="web")
    service = balancer_endpoints(row, [task(1), task(2, http=9090)], NODES, lambda _: None)
    [endpoints] = routing_table([service]).endpoints.values()
    assert [(endpoint.task_id, endpoint.port) for endpoint in endpoints] == [
        ("t1", 30001),
        ("t2", 30002),
    ]


def test_endpoints_are_repeated_by_weight() -> None:
    published = BalancedPort(port=80, target_name="http", published=8000)
    row = balancer(published, app="web")
    row.spec.weights.add(label="color", value="blue", weight=3)
    row.spec.weights.add(label="color", value="red", weight=0)
    tasks = [task(1), task(2, "green"), task(4, "red")]
    table = routing_table([balancer_endpoints(row, tasks, NODES, lambda _: FRONT)], HERE)
    [
        (endpoints),
    ] = table.endpoints.values()
    assert sorted(endpoint.task_id for endpoint in endpoints) == ["t1", "t1", "t1", "t2"]
    [targets] = table.ports.values()
    assert targets == (*[("10.5.0.1", 8080)] * 3, ("10.5.0.2", 8080))
    del row.spec.ports[:]
    [service] = routing_table(
        [balancer_endpoints(row, tasks, NODES, lambda _: FRONT)], HERE
    ).virtual.values()
    assert service == (*["10.5.0.1"] * 3, "10.5.0.2")


def test_local_only_uses_only_the_nodes_own_tasks() -> None:
    row = balancer(BalancedPort(port=80, target_name="http", published=8000), app="web")
    row.spec.client_address = CLIENT_ADDRESS_LOCAL_ONLY
    row.spec.affinity_s = 1
    service = balancer_endpoints(row, [task(1), task(2)], NODES, lambda _: None)
    table = routing_table([service], HERE)
    [(listener, endpoints)] = table.endpoints.items()
    assert [endpoint.task_id for endpoint in endpoints] == ["t2"]
    assert table.by_client == {listener}


@pytest.mark.parametrize(
    ("row", "tasks", "expected"),
    [
        (balancer(HTTP, app="web"), [task(1)], ""),
        (balancer(HTTP), [], "it has no selector, so it selects no tasks"),
        (balancer(HTTP, app="web"), [], "no task has the labels app=web"),
        (
            balancer(HTTP, app="web"),
            [task(1, state=TASK_STATE_PREPARING)],
            "no task with app=web receives connections (1 selected): blue.1 is not running yet",
        ),
        (
            balancer(BalancedPort(port=80, target_name="admin"), app="web"),
            [task(1)],
            "no selected task has a port named admin",
        ),
        (
            balancer(BalancedPort(port=80, published=8000), app="web"),
            [task(1)],
            "published port 8000/tcp has no endpoints: the services of the selected tasks do not "
            "declare port 80/tcp",
        ),
    ],
    ids=["none", "no-selector", "no-tasks", "not-ready", "no-port", "not-published"],
)
def test_missing_endpoints_are_explained(
    row: LoadBalancer, tasks: list[Task], expected: str
) -> None:
    assert balancer_problem(row, tasks, ["f"]) == expected


def test_zero_weights_are_explained() -> None:
    row = balancer(HTTP, app="web")
    row.spec.weights.add(label="color", value="blue", weight=0)
    expected = "no task with app=web receives connections (1 selected): blue.1 has weight 0"
    assert balancer_problem(row, [task(1)], ["f"]) == expected


def test_tasks_on_other_networks_are_explained() -> None:
    row = balancer(HTTP, app="web")
    assert (
        balancer_problem(row, [task(1)], ["g"])
        == "the tasks with app=web are not attached to any of its networks"
    )


def test_external_addresses_use_the_load_balancers_port_number() -> None:
    published = BalancedPort(port=80, target=8080, published=30000, addresses=["203.0.113.7"])
    row = balancer(published, app="web")
    service = balancer_endpoints(row, [task(1)], NODES, lambda _: FRONT)
    table = routing_table([service], HERE)
    wildcard, external = Listener("tcp", 30000), Listener("tcp", 80, "203.0.113.7")
    assert table.endpoints.keys() == {wildcard, external}
    assert len(table.endpoints[external]) == 1
    assert table.endpoints[wildcard] == table.endpoints[external]


@pytest.mark.parametrize(
    ("name", "is_valid"),
    [
        ("orders-production.cluster-ro-c9akciq32rxy.ap-southeast-2.rds.example.com", True),
        ("example.com.", True),
        ("two..dots", False),
        ("x" * 64, False),
        ("x." * 127 + "x", False),
    ],
    ids=["long", "rooted", "empty label", "long label", "too long"],
)
def test_an_external_name_must_be_a_valid_dns_name(name: str, is_valid: bool) -> None:
    faults = ErrorList()
    check_balancer(LoadBalancerSpec(name="db", external_name=name), faults)
    assert (not faults.lines) == is_valid
