import asyncio
import random
from collections.abc import Callable

import pytest

from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.transaction_pb2 import Transaction
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_FAILED,
    TASK_STATE_READY,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TaskState,
)
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from tests.support.builders import node, service, service_spec, task, task_spec
from tests.support.fakes.clock import VirtualClock
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.story import Story
from tests.support.simulator.swarm.invariants import (
    COMPARED_EVERY,
    Invariants,
    misplaced,
    overfull,
    what_went_back,
)


def test_forward_task_transitions_are_valid() -> None:
    old = task(state=TASK_STATE_RUNNING, on="n1")
    new = task(state=TASK_STATE_FAILED, on="n1", desired=TASK_STATE_REMOVE)
    assert what_went_back(old, new) == []


@pytest.mark.parametrize(
    ("old", "new", "wrong"),
    [
        pytest.param(
            task(state=TASK_STATE_RUNNING),
            task(state=TASK_STATE_READY),
            "was RUNNING and became READY",
            id="observed",
        ),
        pytest.param(
            task(desired=TASK_STATE_SHUTDOWN),
            task(desired=TASK_STATE_RUNNING),
            "changed its desired state from SHUTDOWN back to RUNNING",
            id="desired",
        ),
        pytest.param(task(on="n1"), task(on="n2"), "moved from n1 to n2", id="node"),
    ],
)
def test_backward_task_transitions_are_reported(old: Task, new: Task, wrong: str) -> None:
    assert what_went_back(old, new) == [wrong]


def view_of(*tasks: Task) -> View:
    view = View()
    view.nodes.put("n1", node("n1", cpus=2.0))
    for row in tasks:
        view.tasks.put(row.id, row)
    return view


def half_node_task(task_id: str, state: TaskState.ValueType) -> Task:
    """Return a task that reserves half of n1."""
    owner = service(spec=service_spec(task=task_spec(cpus=1.0)))
    return task(task_id, of=owner, on="n1", state=state)


def test_only_assigned_unfinished_tasks_count_towards_overcommitment() -> None:
    fits = [half_node_task("t1", TASK_STATE_RUNNING), half_node_task("t2", TASK_STATE_ASSIGNED)]
    assert overfull(view_of(*fits, half_node_task("t3", TASK_STATE_FAILED))) == []
    assert overfull(view_of(*fits, half_node_task("t3", TASK_STATE_READY))) == [
        "node n1 is overcommitted"
    ]


def test_a_task_on_the_wrong_node_is_misplaced_but_a_deleted_task_is_not() -> None:
    view = view_of(half_node_task("t1", TASK_STATE_RUNNING))
    assert misplaced(view, {"n1": frozenset({"t1"}), "n2": frozenset({"gone"})}) == []
    assert misplaced(view, {"n2": frozenset({"t1"})}) == ["task t1 of node n1 runs on n2"]


class TwoManagers:
    """The stores of two managers and their invariant checker."""

    def __init__(self) -> None:
        loop = asyncio.get_running_loop()
        self.story = Story(loop)
        self.invariants = Invariants(self.story, dict)
        ids = IdSource(random.Random(1))
        self.stores = [Store(VirtualClock(loop), ids) for _ in range(2)]
        self.machines = [
            self.invariants.watched(name, store)
            for name, store in zip(("m1", "m2"), self.stores, strict=True)
        ]


def entry(transaction_id: str, *tasks: Task) -> bytes:
    transaction = Transaction(id=transaction_id)
    for row in tasks:
        transaction.changes.task.append(row)
    return transaction.SerializeToString(deterministic=True)


def violations_after(act: Callable[[TwoManagers], None]) -> list[str]:
    async def main(_rng: random.Random) -> list[str]:
        managers = TwoManagers()
        act(managers)
        return managers.story.faults

    return run(main, seed=1)


def test_managers_with_equal_state_pass() -> None:
    def act(managers: TwoManagers) -> None:
        for machine in managers.machines:
            machine.apply(1, entry("a", task("t1")))
        managers.machines[1].restore(managers.machines[0].as_bytes())
        managers.invariants.acknowledged("m1", 1, entry("a", task("t1")))
        managers.invariants.led("m1", 1)
        managers.invariants.led("m1", 1)
        managers.invariants.led("m2", 2)

    assert violations_after(act) == []


def test_two_leaders_in_one_term_are_reported() -> None:
    def act(managers: TwoManagers) -> None:
        managers.invariants.led("m1", 3)
        managers.invariants.led("m2", 3)

    assert violations_after(act) == ["m1 and m2 were both leader in term 3"]


def test_a_different_entry_at_the_same_index_is_reported() -> None:
    def act(managers: TwoManagers) -> None:
        managers.machines[0].apply(1, entry("a"))
        managers.machines[1].apply(1, entry("b"))

    assert "m2 applied a different entry at index 1" in violations_after(act)


def test_different_state_at_the_same_index_is_reported() -> None:
    def act(managers: TwoManagers) -> None:
        managers.machines[0].apply(1, entry("a", task("t1")))
        managers.machines[1].apply(1, entry("a", task("t1")))
        managers.stores[1].view.tasks.get("t1").slot = 7
        for machine in managers.machines:
            for index in range(2, COMPARED_EVERY + 1):
                machine.apply(index, entry("b"))

    assert violations_after(act) == [f"m2 has divergent state at index {COMPARED_EVERY}"]


def test_an_acknowledged_write_that_is_not_in_the_log_is_reported() -> None:
    def act(managers: TwoManagers) -> None:
        managers.machines[0].apply(1, entry("a"))
        managers.invariants.acknowledged("m2", 1, entry("b"))

    assert violations_after(act) == ["m2 acknowledged a write that is not entry 1"]


def test_a_commit_that_reverts_a_task_state_is_reported() -> None:
    def act(managers: TwoManagers) -> None:
        managers.machines[0].apply(1, entry("a", task("t1", state=TASK_STATE_RUNNING)))
        back = task("t1", state=TASK_STATE_READY)
        back.version = 1
        managers.machines[0].apply(2, entry("b", back))

    assert violations_after(act) == ["task t1 was RUNNING and became READY (index 2)"]
