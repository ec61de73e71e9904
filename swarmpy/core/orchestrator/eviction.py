"""Evicts tasks from nodes and replaces them elsewhere, and orphans the tasks of lost nodes.

A task must leave a node that is down, drained or removed, no longer meets its constraints, or has
a no-execute taint that the task does not (or no longer) tolerate. Global tasks stay on a down node
(global_mode.py). The orchestrator of the task's service performs the eviction. An eviction is not
a restart: the restart policy and its delay do not apply.

Involuntary evictions are immediate. Voluntary ones (drain, rebalance) respect the service's
disruption budget. If the budget allows no unavailable tasks, a surge replacement starts first, as
it does in an update:

    task         RUNNING ──────────────────────────────── SHUTDOWN
    replacement       NEW ── placed elsewhere ── ready ───│

A replacement that is unschedulable or does not become ready records the reason in its own task.
The eviction stops waiting for it after the update progress deadline.

The agent of a stopped task reports its termination. If the agent cannot, the task becomes ORPHANED
once its node is removed or has been down for a day.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, CreateTask, Decision, EndTask, SetDesiredState, take
from swarmpy.core.model.node import is_down, is_drained, takes_new_tasks
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import (
    counts_for_service,
    has_node,
    is_being_stopped,
    is_live,
    keeps_slot,
    wants_to_run,
)
from swarmpy.core.model.volumes import mounted
from swarmpy.core.orchestrator.disruption import Left
from swarmpy.core.orchestrator.stop_first import waiting
from swarmpy.core.orchestrator.task_factory import successor
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.scheduler.taint import leave_at_ms, refusing, shown, tolerances
from swarmpy.core.update.update import deadline_ms
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_ORPHANED, TASK_STATE_SHUTDOWN


def reliefs_of(slot: Slot, task: Task) -> list[Task]:
    """Return the surge replacements created for a task, the last of which may still take over.

    The list is empty if a replacement still has to be created.
    """
    after = slot.tasks[slot.tasks.index(task) + 1 :]
    alike = [one for one in after if one.spec_version == task.spec_version]
    return alike if any(map(keeps_slot, alike)) else []


def limit_ms(service: Service, reliefs: Iterable[Task]) -> int:
    """Return the time at which to stop waiting for these replacements."""
    return min(relief.created_at_ms for relief in reliefs) + deadline_ms(service.spec.update)


def next_limit_ms(service: Service, slots: Iterable[Slot], now_ms: int) -> int | None:
    """Return the next future deadline of a surge replacement, or None."""
    awaited = (reliefs_of(slot, slot.holders[0]) for slot in slots if len(slot.holders) > 1)
    limits = [limit_ms(service, reliefs) for reliefs in awaited if reliefs]
    return min((limit for limit in limits if limit > now_ms), default=None)


ORPHANED_AFTER_MS = 24 * 3600 * 1000
"""How long a node may be down before its tasks are orphaned.

A longer time keeps the addresses of tasks reserved that may still run behind a network partition.
A shorter one risks two containers with the same address when the partition heals.
"""


def takes_tasks(spec: TaskSpec, node: Node) -> bool:
    """Return whether a node is eligible for a new task with this spec."""
    return (
        takes_new_tasks(node)
        and matches(spec.placement.constraints, node)
        and not refusing(tolerances(spec.placement), node)
    )


def must_leave(spec: TaskSpec, node: Node | None, now_ms: int, *, may_be_down: bool = False) -> str:
    """Return why a task cannot stay on a node, as a phrase about the node, or "" if it can.

    A paused node keeps its tasks, and so does a node that has not yet contacted a new leader. With
    `may_be_down`, a down node does too.
    """
    if node is None:
        return "was removed"
    if is_down(node) and not may_be_down:
        return "is down"
    if is_drained(node):
        return "is in maintenance" if node.in_maintenance else "is drained"
    if not matches(spec.placement.constraints, node):
        return "no longer meets the constraints"
    leaves = leave_at_ms(tolerances(spec.placement), node) if node.spec.taints else None
    if leaves is not None and now_ms >= leaves[0]:
        return f"has the taint {shown(leaves[1])}"
    return ""


def next_leave_ms(slots: Iterable[Slot], nodes: Mapping[str, Node], now_ms: int) -> int | None:
    """Return when the next time-limited toleration expires, or None."""
    times = []
    for task in (task for slot in slots for task in slot.holders):
        node = nodes.get(task.node_id)
        if node is None or not node.spec.taints or not is_live(task):
            continue
        leaves = leave_at_ms(tolerances(task.spec.placement), node)
        if leaves is not None and leaves[0] > now_ms:
            times.append(leaves[0])
    return min(times, default=None)


def orphans(node_id: str, node: Node | None, tasks: Iterable[Task], now_ms: int) -> Decision:
    """Return the actions that orphan the tasks that a lost node was asked to stop.

    `node` is None if it was removed.
    """
    waiting = [task for task in tasks if has_node(task) and is_being_stopped(task)]
    if not waiting or (node is not None and not is_down(node)):
        return Decision()
    if node is not None and now_ms < (at_ms := node.status.since_ms + ORPHANED_AFTER_MS):
        return Decision(look_again_ms=at_ms)
    why = "was removed" if node is None else "has been down for a day"
    error = f"node {events.node_name(node, node_id)} {why}"
    return take((EndTask(task.id, TASK_STATE_ORPHANED, error),) for task in waiting)


@dataclass(frozen=True, slots=True)
class Leaving:
    """Why a task is evicted from its node."""

    reason: str
    waits: bool
    """Whether the eviction is subject to the disruption budget."""
    is_of_node: bool = True
    """Whether the cause applies to every task on the node, and not only to this one."""


def moves(
    service: Service, slots: Iterable[Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each task to evict now. `slots` must be all the desired slots."""
    kept = list(slots)
    due = list(_due(kept, nodes, now_ms))
    if not due:
        return
    left = Left.of(service, kept)
    told = _left_before(kept, nodes)
    for slot, task, leaving in due:
        if leaving.waits and counts_for_service(task):
            step = _in_turn(service, slot, task, left, now_ms)
        else:
            step = (_stop(task), _follow(slot, task))
        makes_one = any(isinstance(action, CreateTask) for action in step)
        if not makes_one or (leaving.is_of_node and task.node_id in told):
            yield step
        else:
            told.add(task.node_id)
            name = events.node_name(nodes.get(task.node_id), task.node_id)
            yield (*step, _event(service, task, name, leaving))


def _in_turn(
    service: Service, slot: Slot, task: Task, left: Left, now_ms: int
) -> tuple[Action, ...]:
    """Return the actions that evict a serving task within the budget, or none if it must wait."""
    if not left.surges or any(mounted(task.spec)):
        return (_stop(task), _follow(slot, task)) if left.take_stop() else ()
    reliefs = reliefs_of(slot, task)
    if not reliefs:
        return (_follow(slot, task),) if left.take_double() else ()
    if any(counts_for_service(relief) for relief in reliefs):
        return (_stop(task),)
    is_late = limit_ms(service, reliefs) <= now_ms
    return (_stop(task),) if is_late and left.take_stop() else ()


def _stop(task: Task) -> Action:
    return SetDesiredState(task.id, TASK_STATE_SHUTDOWN)


def _follow(slot: Slot, task: Task) -> Action:
    return CreateTask(waiting(successor(task), slot.tasks))


def _due(
    slots: Iterable[Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Slot, Task, Leaving]]:
    """Yield the tasks that must or should leave their nodes, each with the cause."""
    known: dict[tuple[str, int], Leaving | None] = {}
    for slot in slots:
        for task in slot.holders:
            if not has_node(task) or not is_live(task) or not wants_to_run(task):
                continue
            alike = (task.node_id, task.spec_version)
            if alike not in known:
                known[alike] = _must_leave(task, nodes.get(task.node_id), now_ms)
            leaving = known[alike] or _is_evicted(task)
            if leaving is not None:
                yield slot, task, leaving


def _must_leave(task: Task, node: Node | None, now_ms: int) -> Leaving | None:
    reason = must_leave(task.spec, node, now_ms)
    return Leaving(reason, waits=node is not None and is_drained(node)) if reason else None


def _is_evicted(task: Task) -> Leaving | None:
    if not task.HasField("eviction"):
        return None
    return Leaving(task.eviction.reason, waits=not task.eviction.at_once, is_of_node=False)


def _left_before(slots: Iterable[Slot], nodes: Mapping[str, Node]) -> set[str]:
    """Return the nodes whose evictions were already reported since the node last changed."""
    return {
        task.node_id
        for slot in slots
        for task in slot.tasks
        if not keeps_slot(task)
        and (node := nodes.get(task.node_id)) is not None
        and task.updated_at_ms >= node.updated_at_ms
    }


def _event(service: Service, task: Task, node: str, leaving: Leaving) -> Action:
    if leaving.is_of_node:
        return events.of_service(
            service,
            "TasksMoved",
            f"rescheduling the tasks of {service.spec.name}: node {node} {leaving.reason}",
            warning=True,
        )
    return events.of_service(
        service,
        "TaskEvicted",
        f"{events.task_name(task)} is evicted from {node}: it {leaving.reason}",
    )
