"""Global tasks are tied to their nodes, and are kept while those are down."""

from __future__ import annotations

from collections.abc import Callable

import pytest

from swarmpy.core.model.actions import SetDesiredState
from swarmpy.core.model.task import wants_to_run
from swarmpy.core.orchestrator.global_mode import reconcile
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_UPDATING,
    Node,
    Task,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_ACTIVE,
    AVAILABILITY_DRAIN,
    AVAILABILITY_PAUSE,
    NODE_STATE_DOWN,
    TAINT_EFFECT_NO_EXECUTE,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_PENDING,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    UPDATE_ORDER_START_FIRST,
    UPDATE_ORDER_STOP_FIRST,
    Taint,
    TaskState,
    UpdateOrder,
)
from swarmpy.testing import builders
from tests.core.pick import pick
from tests.core.toy_world import ToyWorld, exits

AN_HOUR_MS = 3_600_000
SHUTDOWN, REMOVE = TASK_STATE_SHUTDOWN, TASK_STATE_REMOVE


def agent(**update: object) -> ServiceSpec:
    spec = builders.service_spec("agent", replicas=None, task=builders.task_spec("agent:1"))
    for name, value in update.items():
        setattr(spec.update, name, value)
    return spec


def drained(node: Node) -> None:
    node.spec.availability = AVAILABILITY_DRAIN


def paused(node: Node) -> None:
    node.spec.availability = AVAILABILITY_PAUSE


def tainted(node: Node) -> None:
    node.spec.taints.append(Taint(key="use", effect=TAINT_EFFECT_NO_EXECUTE))


def as_it_was(_: Node) -> None:
    pass


@pytest.mark.parametrize(
    ("state", "changed", "wanted"),
    [
        (TASK_STATE_RUNNING, as_it_was, None),
        (TASK_STATE_RUNNING, paused, None),
        (TASK_STATE_RUNNING, drained, SHUTDOWN),
        (TASK_STATE_RUNNING, tainted, SHUTDOWN),
        (TASK_STATE_RUNNING, None, REMOVE),
        (TASK_STATE_PENDING, as_it_was, SHUTDOWN),
        (TASK_STATE_STARTING, as_it_was, SHUTDOWN),
        (TASK_STATE_COMPLETE, as_it_was, None),
    ],
    ids=["runs", "paused", "drained", "tainted", "removed", "not placed", "not up", "ended"],
)
def test_desired_state_of_a_task_on_a_down_node(
    state: TaskState.ValueType,
    changed: Callable[[Node], None] | None,
    wanted: TaskState.ValueType | None,
) -> None:
    service = builders.service(spec=agent())
    row = builders.task("t1", of=service, on="n1", state=state)
    row.slot = 0
    nodes = {}
    if changed is not None:
        nodes["n1"] = builders.node("n1", state=NODE_STATE_DOWN)
        changed(nodes["n1"])
    asked = pick(reconcile(service, [row], nodes, 0), SetDesiredState)
    assert [one.state for one in asked] == ([] if wanted is None else [wanted])


def on(world: ToyWorld, node_id: str) -> list[Task]:
    return [task for task in world.tasks() if task.node_id == node_id]


def deployed(**update: object) -> tuple[ToyWorld, ServiceSpec]:
    world, spec = ToyWorld(), agent(**update)
    world.deploy(spec)
    world.settle(10_000)
    return world, spec


def test_a_task_survives_a_node_outage_of_any_length() -> None:
    world, _ = deployed()
    (before,) = on(world, "n1")
    world.crash("n1")
    world.settle(48 * AN_HOUR_MS)
    assert len(world.running()) == 2
    world.revive("n1")
    world.settle()
    assert on(world, "n1") == [before]
    assert len(world.running()) == 3
    assert not world.told()


def test_a_container_that_is_gone_when_its_node_is_back_is_replaced_at_once() -> None:
    world, _ = deployed()
    (before,) = on(world, "n1")
    world.crash("n1")
    world.settle()
    world.revive("n1")
    world.kill(before)
    back_ms = world.clock.now_ms
    world.settle()
    _, after = on(world, "n1")
    assert after.status.started_at_ms == back_ms


def test_the_old_task_of_a_node_that_was_drained_while_down_stops_before_the_new_one_starts() -> (
    None
):
    world, _ = deployed()
    world.crash("n1")
    with world.node("n1") as row:
        drained(row)
    world.settle(30_000)
    with world.node("n1") as row:
        row.spec.availability = AVAILABILITY_ACTIVE
    world.revive("n1")
    world.settle(10_000)
    old, new = on(world, "n1")
    assert old.status.since_ms == new.status.started_at_ms
    assert new.status.started_at_ms < world.clock.now_ms - 9000, "and is not kept waiting"


@pytest.mark.parametrize("order", [UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST])
@pytest.mark.parametrize(
    "down_after_ms", [None, 0, 100, 250, 700, 1300, 2600], ids=lambda after: f"after {after}"
)
def test_an_update_skips_a_down_node_and_updates_it_when_it_returns(
    order: UpdateOrder.ValueType, down_after_ms: int | None
) -> None:
    world, spec = deployed(order=order, parallelism=1)
    if down_after_ms is None:
        world.crash("n2")
    spec.task.containers[0].image = "agent:2"
    world.deploy(spec)
    if down_after_ms is not None:
        world.settle(down_after_ms)
        world.crash("n2")
    world.settle(10_000)
    assert world.service().rollout.state == ROLLOUT_STATE_COMPLETED
    assert world.images() == ["agent:2"] * 2
    world.settle(AN_HOUR_MS)
    assert not world.decide()
    world.revive("n2")
    world.settle(10_000)
    assert world.service().rollout.state == ROLLOUT_STATE_COMPLETED
    assert world.images() == ["agent:2"] * 3
    *before, newest = on(world, "n2")
    assert wants_to_run(newest)
    assert not any(map(wants_to_run, before))
    if order == UPDATE_ORDER_STOP_FIRST:
        assert all(task.status.since_ms <= newest.status.started_at_ms for task in before)
    assert set(world.told()) == {"RolloutCompleted"}


def say_of_readiness(world: ToyWorld, *, ready: bool, nodes: tuple[str, ...]) -> None:
    """Report the readiness of the running tasks on these nodes."""
    for task in world.running():
        if task.node_id in nodes:
            with world.change() as tx, tx.tasks.edit(task.id) as row:
                row.status.unready = not ready
                row.status.readiness_since_ms = world.clock.now_ms


def test_node_downtime_does_not_count_against_the_progress_deadline() -> None:
    world, spec = deployed(parallelism=3)
    spec.task.containers[0].image = "agent:2"
    world.deploy(spec)
    world.settle(500)
    say_of_readiness(world, ready=False, nodes=("n1", "n2", "n3"))
    world.crash("n1")
    world.settle(500_000)
    say_of_readiness(world, ready=False, nodes=("n2", "n3"))
    world.settle(200_000)
    assert world.service().rollout.state == ROLLOUT_STATE_UPDATING
    world.revive("n1")
    world.settle(1000)
    say_of_readiness(world, ready=True, nodes=("n2", "n3"))
    world.settle(598_000)
    assert world.service().rollout.state == ROLLOUT_STATE_UPDATING
    world.settle(2000)
    assert world.service().rollout.state == ROLLOUT_STATE_PAUSED


def test_a_job_that_ends_while_its_node_is_down_has_run_once_there() -> None:
    world, spec = ToyWorld(fates={"job:1": exits(5000, code=0)}), builders.service_spec("job")
    spec.ClearField("replicated")
    spec.global_job.SetInParent()
    spec.task.containers[0].image = "job:1"
    world.deploy(spec)
    world.settle(1000)
    world.crash("n1")
    world.settle()
    assert world.service().job.state != JOB_STATE_COMPLETE
    world.revive("n1")
    world.settle()
    assert world.service().job.state == JOB_STATE_COMPLETE
    assert [task.status.state for task in world.tasks()] == [TASK_STATE_COMPLETE] * 3


def test_a_failure_before_the_node_went_down_is_replaced_when_it_is_back() -> None:
    world, _ = deployed()
    (before,) = on(world, "n1")
    with world.change() as tx, tx.tasks.edit(before.id) as row:
        row.status.state = TASK_STATE_FAILED
    world.crash("n1")
    world.settle()
    assert not [task for task in on(world, "n1") if wants_to_run(task)]
    world.revive("n1")
    world.settle()
    assert len(world.running()) == 3
