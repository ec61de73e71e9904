"""A forecast predicts what the orchestrators and the scheduler would do in a single step."""

from collections.abc import Iterator

import pytest

from swarmpy.core.orchestrator.task_factory import new_task
from swarmpy.core.scheduler.context import EMPTY_CONTEXT
from swarmpy.core.stack.forecast import ClusterSnapshot, forecast
from swarmpy.pb.objects_pb2 import Node, Service, Task, Volume
from swarmpy.pb.specs_pb2 import VOLUME_SCOPE_PINNED, GlobalMode, ReplicatedMode, VolumeSpec
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, TASK_STATE_RUNNING
from tests.support import builders

NODES = [builders.node("n1"), builders.node("n2")]


def service(replicas: int = 2, image: str = "web:1", version: int = 1) -> Service:
    spec = builders.service_spec("web", task=builders.task_spec(image))
    spec.replicated.CopyFrom(ReplicatedMode(replicas=replicas))
    return Service(id="s1", spec=spec, spec_version=version)


def running(of: Service, *slots: int) -> list[Task]:
    tasks = [new_task(of, slot=slot) for slot in slots]
    for number, task in enumerate(tasks):
        task.id, task.node_id = f"t{number}", NODES[number % 2].id
        task.status.state = TASK_STATE_RUNNING
    return tasks


def with_data(replicas: int) -> Service:
    row = service(replicas)
    row.spec.task.containers[0].mounts.add(source="data", target="/d")
    return row


def nodes_with_drivers() -> Iterator[Node]:
    for name, drivers in (("n1", ["local"]), ("n2", ["local", "nfs"])):
        row = builders.node(name)
        row.description.plugins.extend(f"volume/{driver}" for driver in drivers)
        yield row


def swarm(
    tasks: list[Task], nodes: list[Node] | None = None, volume: Volume | None = None
) -> ClusterSnapshot:
    nodes = NODES if nodes is None else nodes
    return ClusterSnapshot(nodes, tasks, EMPTY_CONTEXT, 0, {"data": volume}.get)


@pytest.mark.parametrize(
    ("after", "held", "counts"),
    [
        (service(3), [], (3, 0, 0)),
        (service(2, "web:2", 2), [1, 2], (0, 2, 0)),
        (service(3), [1, 4], (1, 0, 0)),
        (service(1), [1, 2, 3], (0, 0, 2)),
        (service(3, "web:2", 2), [1, 2], (1, 2, 0)),
    ],
    ids=["new", "another image", "more, with a hole", "fewer", "more of another image"],
)
def test_tasks_are_counted(after: Service, held: list[int], counts: tuple[int, int, int]) -> None:
    (result,) = forecast([after], swarm(running(service(), *held)))
    assert (result.started, result.replaced, result.stopped) == counts
    assert sum(result.nodes.values()) == result.started + result.replaced
    assert not result.reason


def test_an_unchanged_service_has_no_forecast() -> None:
    assert forecast([service()], swarm(running(service(), 1, 2))) == []


def test_new_tasks_go_where_the_scheduler_would_put_them() -> None:
    (result,) = forecast([service(4)], swarm([]))
    assert sorted(result.nodes.values()) == [2, 2]


def test_unschedulable_tasks_have_a_reason() -> None:
    after = service(2)
    after.spec.task.placement.constraints.append("node.labels.disk == ssd")
    (result,) = forecast([after], swarm([]))
    assert not result.nodes
    assert result.reason.endswith("closest match is n1: swarmpy node update --label disk=ssd n1")


@pytest.mark.parametrize(
    ("volume", "nodes", "reason"),
    [
        (VolumeSpec(), {"n1": 2, "n2": 1}, ""),
        (VolumeSpec(driver="nfs"), {"n2": 3}, ""),
        (VolumeSpec(driver="nodriver"), {}, "needs volume driver nodriver"),
        (VolumeSpec(scope=VOLUME_SCOPE_PINNED), {"n1": 3}, ""),
        (VolumeSpec(scope=VOLUME_SCOPE_PINNED, driver="nodriver"), {}, "volume driver nodriver"),
    ],
    ids=["any node", "its driver's node", "no driver", "where the first goes", "nowhere"],
)
def test_new_tasks_go_where_their_volumes_can_be(
    volume: VolumeSpec, nodes: dict[str, int], reason: str
) -> None:
    (result,) = forecast(
        [with_data(3)], swarm([], [*nodes_with_drivers()], Volume(id="v1", spec=volume))
    )
    assert dict(result.nodes) == nodes
    assert reason in result.reason
    assert bool(result.reason) == bool(reason)


def test_new_tasks_go_to_the_node_of_their_bound_volume() -> None:
    pinned = Volume(id="v1", node_ids=["n2"], spec=VolumeSpec(scope=VOLUME_SCOPE_PINNED))
    (result,) = forecast([with_data(3)], swarm([], None, pinned))
    assert dict(result.nodes) == {"n2": 3}


def test_a_removed_service_stops_and_a_global_one_is_everywhere() -> None:
    gone = service()
    gone.removing = True
    (result,) = forecast([gone], swarm(running(service(), 1, 2)))
    assert (result.stopped, result.started) == (2, 0)
    everywhere = service()
    getattr(everywhere.spec, "global").CopyFrom(GlobalMode())
    (result,) = forecast([everywhere], swarm([]))
    assert (result.started, len(result.nodes)) == (2, 2)


def test_a_global_task_on_a_node_that_is_down_stays_as_it_is() -> None:
    nodes = [builders.node("n1"), builders.node("n2", state=NODE_STATE_DOWN)]
    before, after = service(), service(image="web:2", version=2)
    for row in (before, after):
        getattr(row.spec, "global").SetInParent()
    tasks = [new_task(before, node_id=node.id) for node in nodes]
    assert forecast([before], swarm(tasks, nodes)) == []
    (result,) = forecast([after], swarm(tasks, nodes))
    assert (result.started, result.replaced, result.stopped) == (0, 1, 0)
