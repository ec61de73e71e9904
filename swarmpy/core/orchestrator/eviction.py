"""Takes tasks off nodes: each is stopped, and another one takes its place elsewhere.

What a node can no longer run moves at once. What is moved for the sake of a node, because it
is drained or balanced, moves as fast as the service's disruption budget allows; where none of its
tasks may be missing, each goes when another has taken over (relief.py). Moving is no restart: no
policy is asked and nothing is delayed.

Says which nodes may run a task, and gives up tasks whose node will not tell their end.

A task must leave a node that is down, drained or removed, that no longer meets its
constraints, or that has a no-execute taint which it does not tolerate, or no longer. What runs
on every node waits for one that is down (global_mode.py). The loop
that fills the task's slot acts on that (moves.py), and the stopped task's agent reports how it
ended. An agent that cannot report is not waited for without end: its tasks become ORPHANED
once their node is removed, or down for a day.

Knows who takes over from a task that leaves its node, where its service may miss none.

    task     RUNNING ──────────────────────────────── SHUTDOWN
    relief        NEW ── placed elsewhere ── ready ───│

So does an update of such a service. A relief that no node takes, or that does not come up, says why
in its row; after the progress deadline of an update it is waited for no longer.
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
    """Return the tasks that were made to take over from one of the slot, the last of which may;
    none when that is yet to be made.
    """
    after = slot.tasks[slot.tasks.index(task) + 1 :]
    alike = [one for one in after if one.spec_version == task.spec_version]
    return alike if any(map(keeps_slot, alike)) else []


def limit_ms(service: Service, reliefs: Iterable[Task]) -> int:
    """Return until when these are waited for."""
    return min(relief.created_at_ms for relief in reliefs) + deadline_ms(service.spec.update)


def next_limit_ms(service: Service, slots: Iterable[Slot], now_ms: int) -> int | None:
    """Return when the next relief has been waited for long enough; None when there is none."""
    awaited = (reliefs_of(slot, slot.holders[0]) for slot in slots if len(slot.holders) > 1)
    limits = [limit_ms(service, reliefs) for reliefs in awaited if reliefs]
    return min((limit for limit in limits if limit > now_ms), default=None)


ORPHANED_AFTER_MS = 24 * 3600 * 1000
"""How long a node may be down before its tasks are given up.

Longer keeps the addresses of tasks reserved that may still run behind a broken link; shorter
may give one address to two containers when the link heals.
"""


def takes_tasks(spec: TaskSpec, node: Node) -> bool:
    """Say whether a node without a task for `spec` should get one."""
    return (
        takes_new_tasks(node)
        and matches(spec.placement.constraints, node)
        and not refusing(tolerances(spec.placement), node)
    )


def must_leave(spec: TaskSpec, node: Node | None, now_ms: int, *, may_be_down: bool = False) -> str:
    """Return why a task for `spec` cannot stay on a node; "" when it can.

    A node of which a new leader has heard nothing yet keeps its tasks, and so does a paused
    one. With `may_be_down`, one that is down does, too.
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
    """Return when the next task must leave that may stay for now; None when none ever must."""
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
    """Return which of a node's tasks to give up: those that managers have stopped already.

    `node` is None when it was removed.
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
    """Why a task leaves its node."""

    reason: str
    waits: bool
    """For its service's disruption budget."""
    is_of_node: bool = True
    """All the tasks there leave, not this one alone."""


def moves(
    service: Service, slots: Iterable[Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each task that leaves its node now. `slots` are all that are wanted."""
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
    """Return what a task that serves does about leaving now; nothing while it has to wait."""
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
    """Yield the tasks that must, or had better, leave their nodes, and why."""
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
    """Return the nodes that others left before, since they are as they are: that was told."""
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
            f"the tasks of {service.spec.name} on {node}, which {leaving.reason}, "
            "are started elsewhere",
            warning=True,
        )
    return events.of_service(
        service,
        "TaskEvicted",
        f"{events.task_name(task)} is started elsewhere than on {node}: it {leaving.reason}",
    )
