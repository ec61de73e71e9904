"""Global tasks are tied to their nodes, and are kept while those are down."""

from collections.abc import Callable

import pytest

from swarmpy.core.model.actions import SetDesiredState
from swarmpy.core.model.task import should_run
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
from tests.core.pick import pick
from tests.core.toy_cluster import ToyCluster, exits
from tests.support import builders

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


def unchanged(_: Node) -> None:
    pass


@pytest.mark.parametrize(
    ("state", "changed", "wanted"),
    [
        (TASK_STATE_RUNNING, unchanged, None),
        (TASK_STATE_RUNNING, paused, None),
        (TASK_STATE_RUNNING, drained, SHUTDOWN),
        (TASK_STATE_RUNNING, tainted, SHUTDOWN),
        (TASK_STATE_RUNNING, None, REMOVE),
        (TASK_STATE_PENDING, unchanged, SHUTDOWN),
        (TASK_STATE_STARTING, unchanged, SHUTDOWN),
        (TASK_STATE_COMPLETE, unchanged, None),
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
    actions = pick(reconcile(service, [row], nodes, 0), SetDesiredState)
    assert [one.state for one in actions] == ([] if wanted is None else [wanted])


def on(cluster: ToyCluster, node_id: str) -> list[Task]:
    return [task for task in cluster.tasks() if task.node_id == node_id]


def deployed(**update: object) -> tuple[ToyCluster, ServiceSpec]:
    cluster, spec = ToyCluster(), agent(**update)
    cluster.deploy(spec)
    cluster.settle(10_000)
    return cluster, spec


def test_a_task_survives_a_node_outage_of_any_length() -> None:
    cluster, _ = deployed()
    (before,) = on(cluster, "n1")
    cluster.crash("n1")
    cluster.settle(48 * AN_HOUR_MS)
    assert len(cluster.running()) == 2
    cluster.revive("n1")
    cluster.settle()
    assert on(cluster, "n1") == [before]
    assert len(cluster.running()) == 3
    assert not cluster.event_reasons()


def test_a_container_that_is_gone_when_its_node_is_back_is_replaced_at_once() -> None:
    cluster, _ = deployed()
    (before,) = on(cluster, "n1")
    cluster.crash("n1")
    cluster.settle()
    cluster.revive("n1")
    cluster.kill(before)
    back_ms = cluster.clock.now_ms
    cluster.settle()
    _, after = on(cluster, "n1")
    assert after.status.started_at_ms == back_ms


def test_the_old_task_of_a_node_that_was_drained_while_down_stops_before_the_new_one_starts() -> (
    None
):
    cluster, _ = deployed()
    cluster.crash("n1")
    with cluster.node("n1") as row:
        drained(row)
    cluster.settle(30_000)
    with cluster.node("n1") as row:
        row.spec.availability = AVAILABILITY_ACTIVE
    cluster.revive("n1")
    cluster.settle(10_000)
    old, new = on(cluster, "n1")
    assert old.status.since_ms == new.status.started_at_ms
    assert new.status.started_at_ms < cluster.clock.now_ms - 9000, "and is not kept waiting"


@pytest.mark.parametrize("order", [UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST])
@pytest.mark.parametrize(
    "down_after_ms", [None, 0, 100, 250, 700, 1300, 2600], ids=lambda after: f"after {after}"
)
def test_an_update_skips_a_down_node_and_updates_it_when_it_returns(
    order: UpdateOrder.ValueType, down_after_ms: int | None
) -> None:
    cluster, spec = deployed(order=order, parallelism=1)
    if down_after_ms is None:
        cluster.crash("n2")
    spec.task.containers[0].image = "agent:2"
    cluster.deploy(spec)
    if down_after_ms is not None:
        cluster.settle(down_after_ms)
        cluster.crash("n2")
    cluster.settle(10_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_COMPLETED
    assert cluster.images() == ["agent:2"] * 2
    cluster.settle(AN_HOUR_MS)
    assert not cluster.decide()
    cluster.revive("n2")
    cluster.settle(10_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_COMPLETED
    assert cluster.images() == ["agent:2"] * 3
    *before, newest = on(cluster, "n2")
    assert should_run(newest)
    assert not any(map(should_run, before))
    if order == UPDATE_ORDER_STOP_FIRST:
        assert all(task.status.since_ms <= newest.status.started_at_ms for task in before)
    assert set(cluster.event_reasons()) == {"RolloutCompleted"}


def report_readiness(cluster: ToyCluster, *, ready: bool, nodes: tuple[str, ...]) -> None:
    """Report the readiness of the running tasks on these nodes."""
    for task in cluster.running():
        if task.node_id in nodes:
            with cluster.change() as tx, tx.tasks.edit(task.id) as row:
                row.status.unready = not ready
                row.status.readiness_since_ms = cluster.clock.now_ms


def test_node_downtime_does_not_count_against_the_progress_deadline() -> None:
    cluster, spec = deployed(parallelism=3)
    spec.task.containers[0].image = "agent:2"
    cluster.deploy(spec)
    cluster.settle(500)
    report_readiness(cluster, ready=False, nodes=("n1", "n2", "n3"))
    cluster.crash("n1")
    cluster.settle(500_000)
    report_readiness(cluster, ready=False, nodes=("n2", "n3"))
    cluster.settle(200_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_UPDATING
    cluster.revive("n1")
    cluster.settle(1000)
    report_readiness(cluster, ready=True, nodes=("n2", "n3"))
    cluster.settle(598_000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_UPDATING
    cluster.settle(2000)
    assert cluster.service().rollout.state == ROLLOUT_STATE_PAUSED


def test_a_job_that_ends_while_its_node_is_down_has_run_once_there() -> None:
    cluster, spec = (
        ToyCluster(behaviors={"job:1": exits(5000, code=0)}),
        builders.service_spec("job"),
    )
    spec.ClearField("replicated")
    spec.global_job.SetInParent()
    spec.task.containers[0].image = "job:1"
    cluster.deploy(spec)
    cluster.settle(1000)
    cluster.crash("n1")
    cluster.settle()
    assert cluster.service().job.state != JOB_STATE_COMPLETE
    cluster.revive("n1")
    cluster.settle()
    assert cluster.service().job.state == JOB_STATE_COMPLETE
    assert [task.status.state for task in cluster.tasks()] == [TASK_STATE_COMPLETE] * 3


def test_a_failure_before_the_node_went_down_is_replaced_when_it_is_back() -> None:
    cluster, _ = deployed()
    (before,) = on(cluster, "n1")
    with cluster.change() as tx, tx.tasks.edit(before.id) as row:
        row.status.state = TASK_STATE_FAILED
    cluster.crash("n1")
    cluster.settle()
    assert not [task for task in on(cluster, "n1") if should_run(task)]
    cluster.revive("n1")
    cluster.settle()
    assert len(cluster.running()) == 3
