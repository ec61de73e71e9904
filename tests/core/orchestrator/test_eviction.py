"""Evictions: involuntary ones are immediate, and voluntary ones respect the disruption budget."""

from typing import Any

import pytest

from swarmpy.core.model.actions import CreateTask, Decision, SetDesiredState
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.orchestrator.replicated import reconcile
from swarmpy.pb.objects_pb2 import Eviction, Node, Service, Task
from swarmpy.pb.types_pb2 import (
    AVAILABILITY_DRAIN,
    MOUNT_TYPE_VOLUME,
    NODE_STATE_DOWN,
    TASK_STATE_PENDING,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    UPDATE_ORDER_START_FIRST,
    Budget,
    DisruptionBudget,
    UpdateConfig,
)
from tests.core.pick import pick
from tests.support.builders import node, service, service_spec, task

NOW_MS = 1_000_000


def web(replicas: int = 4, **spec: Any) -> Service:
    owner = service(spec=service_spec("web", replicas=replicas))
    for name, value in spec.items():
        getattr(owner.spec, name).CopyFrom(value)
    return owner


def running(slot: int, on: str = "n1", **fields: Any) -> Task:
    return task(f"t{slot}", slot=slot, on=on, **{"state": TASK_STATE_RUNNING, **fields})


def drained(node_id: str = "n1") -> Node:
    row = node(node_id)
    row.spec.availability = AVAILABILITY_DRAIN
    return row


def in_maintenance() -> Node:
    row = node("n1")
    row.in_maintenance = True
    return row


def decided(owner: Service, tasks: list[Task], *nodes: Node) -> Decision:
    return reconcile(owner, tasks, {row.id: row for row in nodes}, NOW_MS)


def moved(decision: Decision) -> list[int]:
    stopped = {a.task_id for a in pick(decision, SetDesiredState)}
    created = [a.task.slot for a in pick(decision, CreateTask)]
    assert stopped == {f"t{slot}" for slot in created}
    return created


FOUR = [running(slot) for slot in (1, 2, 3, 4)]


@pytest.mark.parametrize(
    ("spec", "count"),
    [
        ({}, 1),
        ({"update": UpdateConfig(parallelism=2)}, 2),
        ({"update": UpdateConfig(max_unavailable=Budget(ratio=1.0))}, 4),
        ({"update": UpdateConfig(max_unavailable=Budget(count=3))}, 3),
        ({"disruption": DisruptionBudget(max_unavailable=Budget(ratio=0.5))}, 2),
        ({"disruption": DisruptionBudget(min_available=Budget(count=1))}, 3),
        ({"disruption": DisruptionBudget(min_available=Budget(ratio=0.7))}, 1),
        ({"disruption": DisruptionBudget(min_available=Budget(ratio=1.0))}, 0),
        ({"disruption": DisruptionBudget(max_unavailable=Budget(count=0))}, 0),
    ],
    ids=[
        "one at a time by default",
        "as many as an update",
        "all at once",
        "the update's budget",
        "max_unavailable ratio",
        "min_available count",
        "min_available ratio, rounded up",
        "all must stay",
        "max_unavailable 0",
    ],
)
@pytest.mark.parametrize("away", [drained(), in_maintenance()], ids=["drained", "maintained"])
def test_a_drain_evicts_as_many_tasks_as_the_budget_allows(
    away: Node, spec: dict[str, Any], count: int
) -> None:
    assert len(moved(decided(web(**spec), FOUR, away))) == count


SURGING = [
    UpdateConfig(max_unavailable=Budget(count=0), max_surge=Budget(count=2)),
    UpdateConfig(max_surge=Budget(ratio=0.5)),
    UpdateConfig(max_surge=Budget(ratio=0.5), max_unavailable=Budget(ratio=0.2)),
    UpdateConfig(order=UPDATE_ORDER_START_FIRST, parallelism=2),
]


@pytest.mark.parametrize("update", SURGING, ids=["none missing", "surge", "shares", "start-first"])
def test_replacements_start_first_if_no_task_may_be_unavailable(update: UpdateConfig) -> None:
    owner = web(update=update)
    first = decided(owner, FOUR, drained())
    assert [created.task.slot for created in pick(first, CreateTask)] == [1, 2]
    assert not pick(first, SetDesiredState)

    ready = task("t1b", slot=1, on="n2", state=TASK_STATE_RUNNING)
    starting = task("t2b", slot=2, on="n2", state=TASK_STATE_STARTING)
    for replacement in (ready, starting):
        replacement.created_at_ms = NOW_MS
    then = decided(owner, [*FOUR, ready, starting], drained(), node("n2"))
    assert [stopped.task_id for stopped in pick(then, SetDesiredState)] == ["t1"]
    assert not pick(then, CreateTask)
    assert then.requeue_at_ms == NOW_MS + 600_000, "the progress deadline ends the wait"


def test_a_task_with_a_volume_stops_before_the_next_starts() -> None:
    tasks = [running(slot) for slot in (1, 2)]
    for one in tasks:
        one.spec.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source="data", target="/data")
    assert moved(decided(web(2, update=SURGING[0]), tasks, drained())) == [1]


def test_unavailable_slots_use_up_the_budget() -> None:
    tasks = [running(1), running(2), running(3, "n2", state=TASK_STATE_STARTING), running(4, "n2")]
    owner = web(disruption=DisruptionBudget(max_unavailable=Budget(count=2)))
    assert moved(decided(owner, tasks, drained(), node("n2"))) == [1]


def test_evicting_an_unavailable_task_needs_no_budget() -> None:
    tasks = [running(1), running(2, state=TASK_STATE_STARTING)]
    owner = web(2, disruption=DisruptionBudget(max_unavailable=Budget(count=0)))
    assert moved(decided(owner, tasks, drained())) == [2]


def test_budgets_do_not_apply_to_a_down_node() -> None:
    lost = node("n1")
    lost.status.state = NODE_STATE_DOWN
    owner = web(disruption=DisruptionBudget(max_unavailable=Budget(count=0)))
    assert moved(decided(owner, FOUR, lost)) == [1, 2, 3, 4]


def test_a_drain_is_reported_once() -> None:
    first = decided(web(), FOUR, drained())
    stopped = running(1, state=TASK_STATE_SHUTDOWN, desired=TASK_STATE_SHUTDOWN)
    back = task("t1b", slot=1, on="n2", state=TASK_STATE_RUNNING)
    then = decided(web(), [stopped, back, *FOUR[1:]], drained(), node("n2"))
    assert [len(pick(one, RecordEvent)) for one in (first, then)] == [1, 0]
    assert moved(then) == [2]


@pytest.mark.parametrize(
    ("at_once", "slots"), [(True, [1, 2]), (False, [1])], ids=["at once", "within the budget"]
)
def test_an_evicted_task_leaves_a_healthy_node(at_once: bool, slots: list[int]) -> None:
    eviction = Eviction(reason="was preempted by db", at_once=at_once)
    tasks = [running(slot) for slot in (1, 2, 3, 4)]
    for one in tasks[:2]:
        one.eviction.CopyFrom(eviction)
    decision = decided(web(), tasks, node("n1"))
    assert moved(decision) == slots
    assert pick(decision, RecordEvent)[0].event.message == (
        "web.1 is evicted from n1: it was preempted by db"
    )
    assert not any(a.task.HasField("eviction") for a in pick(decision, CreateTask))


def test_a_pending_task_is_not_evicted() -> None:
    waiting = task("t1", slot=1, state=TASK_STATE_PENDING)
    assert not decided(web(1), [waiting], drained()).actions
