"""Stop-first replacement: a new task starts once its predecessors in the slot have terminated.

    old   RUNNING ───── SHUTDOWN requested ──── drained, stopped │
    new          NEW ── placed, image pulled, container created  │ start

The wait is stored in the task (`stop_first`, `start_after_ms`), so it survives a leader change. It
has a deadline, so an agent that never reports the termination only delays the start.

Named tasks, such as those of a stateful service, have an at-most-one guarantee, so their wait has
no deadline:

    old   RUNNING ── SHUTDOWN requested ── node down ── ... ── known to have terminated │
    new          NEW ── placed, prepared ── waits indefinitely                          │ start

A task is known to have terminated when its agent reports that, or when it is orphaned because its
node was removed or has been down for a day (eviction.py). An operator who knows that the node is
gone can proceed at once with `swarmpy node rm --force`.

Code that creates a task for a slot must call `hold_for_predecessors`. Only `start_steps` ends the
wait, for one task of a slot at a time. A task that is still held cannot be running, so no other
task waits for it.
"""

from collections.abc import Iterable, Iterator, Mapping

from swarmpy.core.container.requests import DRAIN_TIMEOUT_S
from swarmpy.core.model.actions import Action, StartAt
from swarmpy.core.model.slots import Slot, slots_of
from swarmpy.core.model.task import has_node, is_being_stopped, is_live, is_ready, occupies_slot
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, TASK_STATE_READY

HELD_INDEFINITELY_MS = 1 << 53
"""A `start_after_ms` value that holds the task until the managers set a real time."""
HELD_FOR_DATA_MS = HELD_INDEFINITELY_MS + 2
"""The same for a previous version, until replacement.py knows that its data is unchanged."""


def is_at_most_one(task: Task) -> bool:
    """Return whether the task must never run at the same time as another task of its slot."""
    return bool(task.name)


def is_held_indefinitely(task: Task) -> bool:
    return task.start_after_ms >= HELD_INDEFINITELY_MS


def is_held_for_data(task: Task) -> bool:
    return task.start_after_ms == HELD_FOR_DATA_MS


def may_be_running(task: Task) -> bool:
    """Return whether a node may be running the task, or be about to start it."""
    return has_node(task) and is_live(task) and not is_held_indefinitely(task)


def hold_for_predecessors(task: Task, others: Iterable[Task]) -> Task:
    """Return the new task, held if it is at-most-one and another task of its slot may be
    running.
    """
    if is_at_most_one(task) and not is_held_for_data(task):
        if any(may_be_running(other) for other in others):
            task.start_after_ms, task.stop_first = HELD_INDEFINITELY_MS, True
        elif task.stop_first:
            task.start_after_ms, task.stop_first = 0, False
    return task


DEFAULT_STOP_GRACE_S = 10.0
STOP_MARGIN_S = 60.0
"""How long to wait for a stopping task beyond its grace period. It covers the default drain."""


def stop_deadline_ms(stopping: Iterable[Task], now_ms: int, drain_timeout_s: float = 0.0) -> int:
    """Return the deadline for these tasks to terminate if they are asked to stop now.

    `drain_timeout_s` is their service's setting, which a task gets only when it is asked to stop.
    """
    longest_s = max((_stop_s(task, drain_timeout_s) for task in stopping), default=0.0)
    return now_ms + int((longest_s + STOP_MARGIN_S) * 1000)


def start_steps(
    tasks: Iterable[Task], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each waiting task of one service that may now start.

    A predecessor on a down or removed node gets no traffic, so only at-most-one tasks wait for it.
    """
    for slot in slots_of(tasks):
        if is_at_most_one(slot.tasks[-1]):
            yield from _start_at_most_one(slot, now_ms)
            continue
        for index, task in enumerate(slot.tasks):
            if _is_waiting(task, now_ms) and not any(
                is_being_stopped(predecessor) and _agent_can_report(predecessor, nodes)
                for predecessor in slot.tasks[:index]
            ):
                yield (StartAt(task.id, now_ms),)


def _start_at_most_one(slot: Slot, now_ms: int) -> Iterator[tuple[Action, ...]]:
    first = next((task for task in slot.tasks if _is_waiting(task, now_ms)), None)
    if first is not None and not any(may_be_running(task) for task in slot.tasks):
        yield (StartAt(first.id, now_ms),)


def _is_waiting(task: Task, now_ms: int) -> bool:
    may_start_yet = task.status.state <= TASK_STATE_READY and not is_held_for_data(task)
    return (
        task.stop_first and occupies_slot(task) and may_start_yet and task.start_after_ms > now_ms
    )


def _agent_can_report(task: Task, nodes: Mapping[str, Node]) -> bool:
    """Return whether an agent will report the task's termination."""
    node = nodes.get(task.node_id)
    return node is not None and node.status.state != NODE_STATE_DOWN


def _stop_s(task: Task, drain_timeout_s: float) -> float:
    graces = [container.stop_grace_s or DEFAULT_STOP_GRACE_S for container in task.spec.containers]
    drain_s = task.drain_s + max(task.drain_timeout_s, drain_timeout_s)
    if is_ready(task):  # it may serve during its drain, and then drains a second time
        drain_s += max(drain_s, task.drain_s + DRAIN_TIMEOUT_S)
    return drain_s + max(graces, default=DEFAULT_STOP_GRACE_S)
