"""What a change of a task means to the loops: most changes mean nothing to most of them.

A service of ten thousand tasks changes ten thousand times while it starts, and a decision
looks at all of its tasks. So each loop says which changes could make it decide otherwise.

Tells what runs from what may run: of a node that is down only what it said last is known.

Reads a task's life: what it is, what managers want of it, and what may come next.

Two states tell it. `status.state` is observed: it only grows, and an end is the end.
`desired_state` is the managers' and only grows, too:

    RUNNING   run it; the restart loop replaces it when it ends
    COMPLETE  it has ended and that is that: it keeps its slot, nothing replaces it
    SHUTDOWN  stop it; it no longer keeps its slot, its row stays as history
    REMOVE    stop it and forget it
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from swarmpy.core.model.node import is_down
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.types_pb2 import (
    TASK_STATE_ASSIGNED,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_RUNNING,
    TaskState,
)

FAILED_STATES = frozenset({TASK_STATE_FAILED, TASK_STATE_REJECTED})


def may_become(now: TaskState.ValueType, following: TaskState.ValueType) -> bool:
    """Say whether a task observed in `now` may next be observed in `following`.

    States only grow, what has ended stays as it ended, and REMOVE is only ever desired.
    """
    if following == TASK_STATE_REMOVE:
        return False
    return now == following or (now <= TASK_STATE_RUNNING and now < following)


def is_ended(task: Task) -> bool:
    """It runs no more and will not run again."""
    return task.status.state > TASK_STATE_RUNNING


def is_live(task: Task) -> bool:
    """It runs, or may yet."""
    return not is_ended(task)


def is_running(task: Task) -> bool:
    """It is up; it was healthy at least once where it has a health check."""
    return task.status.state == TASK_STATE_RUNNING


def is_ready(task: Task) -> bool:
    """It runs, and its containers say that they can do their work."""
    return is_running(task) and not task.status.unready


def has_failed(task: Task) -> bool:
    """It ended by itself, and not as it should."""
    return task.status.state in FAILED_STATES


def has_completed(task: Task) -> bool:
    """It ended by itself with exit code 0."""
    return task.status.state == TASK_STATE_COMPLETE


def has_node(task: Task) -> bool:
    """A node was chosen, so an agent may hold it."""
    return task.status.state >= TASK_STATE_ASSIGNED


def wants_to_run(task: Task) -> bool:
    """Managers want it to run, or to be replaced if it cannot."""
    return task.desired_state <= TASK_STATE_RUNNING


def keeps_slot(task: Task) -> bool:
    """Its slot is filled by it, even if it has ended for good."""
    return task.desired_state <= TASK_STATE_COMPLETE


def is_being_stopped(task: Task) -> bool:
    """Managers gave it up, and it has not ended yet."""
    return is_live(task) and not keeps_slot(task)


def counts_for_service(task: Task) -> bool:
    """It serves: it is ready, and managers want it to be."""
    return is_ready(task) and wants_to_run(task)


def since_ms(task: Task) -> int:
    """Return since when the task is in its state, by the managers' clock.

    Agents' clocks may be wrong, so what they say is kept between the creation of the row and
    its last change.
    """
    return max(task.created_at_ms, min(task.status.since_ms, task.updated_at_ms))


def readiness_since_ms(task: Task) -> int:
    """Return since when a running task is ready, or not ready, by the managers' clock."""
    said_ms = task.status.readiness_since_ms
    if not said_ms:
        return since_ms(task)
    return max(since_ms(task), min(said_ms, task.updated_at_ms))


def ran_ms(task: Task) -> int:
    """Return for how long an ended task had been RUNNING; 0 if it never was."""
    if not task.status.started_at_ms:
        return 0
    return max(0, task.status.since_ms - task.status.started_at_ms)


def is_up(task: Task, node: Node | None) -> bool:
    """Say whether a task serves, and the node that it is on is there to say so."""
    return counts_for_service(task) and not is_down(node)


def within_reach(tasks: Iterable[Task], nodes: Mapping[str, Node]) -> list[Task]:
    """Return those of these tasks that are on nodes that are up, by id.

    Where there is none, those on nodes that are down: they may run on, and nobody else does.
    """
    known = sorted((task for task in tasks if task.node_id in nodes), key=lambda task: task.id)
    return [task for task in known if not is_down(nodes[task.node_id])] or known


def slot_is_otherwise(old: Task | None, new: Task | None) -> bool:
    """It takes its slot, or gives it up."""
    return _keeps(old) != _keeps(new)


def awaits_restart(new: Task | None) -> bool:
    """It has ended by itself, and nobody has decided yet whether it is replaced."""
    return new is not None and is_ended(new) and wants_to_run(new)


def ends(old: Task | None, new: Task | None) -> bool:
    """It has ended just now, or is forgotten."""
    return new is None or (is_ended(new) and not (old is not None and is_ended(old)))


def serves_otherwise(old: Task | None, new: Task | None) -> bool:
    """It is ready now, or is no more."""
    return _is_ready(old) != _is_ready(new)


def is_placed(old: Task | None, new: Task | None) -> bool:
    """It has a node now that it did not have."""
    return new is not None and bool(new.node_id) and (old is None or old.node_id != new.node_id)


def is_given_up(new: Task | None) -> bool:
    """Its row is history, or is to be forgotten."""
    return new is None or not keeps_slot(new)


def _keeps(task: Task | None) -> bool:
    return task is not None and keeps_slot(task)


def _is_ready(task: Task | None) -> bool:
    return task is not None and is_ready(task)
