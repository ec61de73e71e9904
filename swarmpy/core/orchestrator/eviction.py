"""Evicts tasks from nodes and replaces them elsewhere, and orphans the tasks of lost nodes.

A task must leave a node that is down, drained or removed, no longer meets its constraints, or has
a no-execute taint that the task does not (or no longer) tolerate. Global tasks stay on a down node
(global_mode.py). The orchestrator of the task's service performs the eviction. An eviction is not
a restart: the restart policy and its delay do not apply.

Involuntary evictions are immediate, unless the task waits for a down node (node_wait.py). Voluntary
ones (drain, rebalance) respect the service's disruption budget. If the budget allows no unavailable
tasks, a surge replacement starts first, as it does in an update:

    task         RUNNING ──────────────────────────────── SHUTDOWN
    replacement       NEW ── placed elsewhere ── ready ───│

A replacement that is unschedulable or does not become ready records the reason in its own task.
The eviction stops waiting for it after the update progress deadline.

A single replica or a job that would wait for its node avoids overlaps in other evictions too: when
it is stopped, its replacement starts only after it has terminated.

The agent of a stopped task reports its termination. If the agent cannot, the task becomes ORPHANED
once its node is removed or has been down for a day.
"""

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass

from swarmpy.core.model import events
from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    Decision,
    EndTask,
    SetDesiredState,
    batch_steps,
    removal_steps,
)
from swarmpy.core.model.node import is_down, is_drained, is_rebooting, is_schedulable
from swarmpy.core.model.service import (
    desired_replicas,
    is_current_version,
    is_job,
    spreads_after_failure,
)
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import (
    has_node,
    is_being_stopped,
    is_live,
    is_serving,
    is_unschedulable,
    last_node_id,
    occupies_slot,
    should_run,
)
from swarmpy.core.model.volumes import (
    VolumeById,
    follows_tasks,
    is_bound,
    mounted_volumes,
    no_volume,
)
from swarmpy.core.orchestrator.disruption import RemainingBudget
from swarmpy.core.orchestrator.node_wait import wait_end_ms
from swarmpy.core.orchestrator.stop_first import (
    hold_for_predecessors,
    is_at_most_one,
    is_held_for_data,
    stop_deadline_ms,
)
from swarmpy.core.orchestrator.task_factory import successor
from swarmpy.core.scheduler.constraint import matches
from swarmpy.core.scheduler.taint import (
    blocking_taints,
    format_taint,
    taint_eviction,
    toleration_rules,
)
from swarmpy.core.storage.model import written_keys
from swarmpy.core.update.update import deadline_ms
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.pb.types_pb2 import TASK_STATE_ORPHANED, TASK_STATE_SHUTDOWN


def surge_replacements(slot: Slot, task: Task) -> list[Task]:
    """Return the surge replacements created for a task, the last of which may still take over.

    The list is empty if a replacement still has to be created.
    """
    after = slot.tasks[slot.tasks.index(task) + 1 :]
    same_version = [other for other in after if other.spec_version == task.spec_version]
    return same_version if any(map(occupies_slot, same_version)) else []


def surge_deadline_ms(service: Service, replacements: Iterable[Task]) -> int:
    """Return the time at which to stop waiting for these replacements."""
    return min(replacement.created_at_ms for replacement in replacements) + deadline_ms(
        service.spec.update
    )


def next_surge_deadline_ms(service: Service, slots: Iterable[Slot], now_ms: int) -> int | None:
    """Return the next future deadline of a surge replacement, or None."""
    awaited = (surge_replacements(slot, task) for slot in slots for task in slot.holders[:-1])
    limits = [surge_deadline_ms(service, replacements) for replacements in awaited if replacements]
    return min((limit for limit in limits if limit > now_ms), default=None)


ORPHANED_AFTER_MS = 24 * 3600 * 1000
"""How long a node may be down before its tasks are orphaned.

A longer time keeps the addresses of tasks reserved that may still run behind a network partition.
A shorter one risks two containers with the same address when the partition heals.
"""


def is_eligible_node(spec: TaskSpec, node: Node) -> bool:
    """Return whether a node is eligible for a new task with this spec."""
    return (
        is_schedulable(node)
        and matches(spec.placement.constraints, node)
        and not blocking_taints(toleration_rules(spec.placement), node)
    )


def eviction_reason(
    spec: TaskSpec, node: Node | None, now_ms: int, *, may_be_down: bool = False
) -> str:
    """Return why a task cannot stay on a node, as a phrase about the node, or "" if it can.

    A paused node keeps its tasks, and so does a node that has not yet contacted a new leader. With
    `may_be_down`, or during its planned reboot, a down node does too.
    """
    if node is None:
        return "was removed"
    if is_down(node) and not (may_be_down or is_rebooting(node)):
        return "is down"
    if is_drained(node):
        return "is in maintenance" if node.in_maintenance else "is drained"
    if not matches(spec.placement.constraints, node):
        return "no longer meets the constraints"
    expiry = taint_eviction(toleration_rules(spec.placement), node) if node.spec.taints else None
    if expiry is not None and now_ms >= expiry[0]:
        return f"has the taint {format_taint(expiry[1])}"
    return ""


def next_taint_eviction_ms(
    slots: Iterable[Slot], nodes: Mapping[str, Node], now_ms: int
) -> int | None:
    """Return when the next time-limited toleration expires, or None."""
    times = []
    for task in (task for slot in slots for task in slot.holders):
        node = nodes.get(task.node_id)
        if node is None or not node.spec.taints or not is_live(task):
            continue
        expiry = taint_eviction(toleration_rules(task.spec.placement), node)
        if expiry is not None and expiry[0] > now_ms:
            times.append(expiry[0])
    return min(times, default=None)


def orphan_tasks(node_id: str, node: Node | None, tasks: Iterable[Task], now_ms: int) -> Decision:
    """Return the actions that orphan the tasks that a lost node was asked to stop.

    `node` is None if it was removed.
    """
    waiting = [task for task in tasks if has_node(task) and is_being_stopped(task)]
    if not waiting or (node is not None and not is_down(node)):
        return Decision()
    if node is not None and now_ms < (at_ms := node.status.since_ms + ORPHANED_AFTER_MS):
        return Decision(requeue_at_ms=at_ms)
    reason = "was removed" if node is None else "has been down for a day"
    error = f"node {events.node_name(node, node_id)} {reason}"
    return batch_steps((EndTask(task.id, TASK_STATE_ORPHANED, error),) for task in waiting)


@dataclass(frozen=True, slots=True)
class EvictionCause:
    """Why a task is evicted from its node."""

    reason: str
    is_voluntary: bool
    """Whether the eviction is subject to the disruption budget."""
    is_node_wide: bool = True
    """Whether the cause applies to every task on the node, and not only to this one."""


def eviction_steps(
    service: Service,
    slots: Iterable[Slot],
    nodes: Mapping[str, Node],
    now_ms: int,
    find_volume: VolumeById = no_volume,
    *,
    node_wait_ms: int = 0,
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each task to evict now. `slots` must be all the desired slots."""
    kept = list(slots)
    due = list(_pending_evictions(kept, nodes, now_ms, find_volume, node_wait_ms))
    yield from removal_steps(_unneeded_replacements(service, kept, {x.id for _, x, _ in due}))
    if not due:
        return
    budget = RemainingBudget.of(service, kept)
    reported = _reported_nodes(kept, nodes)
    avoids_overlap = node_wait_ms > 0 and (is_job(service) or desired_replicas(service) == 1)
    for slot, task, cause in due:
        if cause.is_voluntary and is_serving(task):
            step = _evict_within_budget(
                service, slot, task, budget, now_ms, avoids_overlap=avoids_overlap
            )
        elif is_down(nodes.get(task.node_id)):
            step = _replace_lost(service, slot, task)
        else:
            step = _replace(service, slot, task, now_ms, avoids_overlap=avoids_overlap)
        creates_task = any(isinstance(action, CreateTask) for action in step)
        if not creates_task or (cause.is_node_wide and task.node_id in reported):
            yield step
        else:
            reported.add(task.node_id)
            name = events.node_name(nodes.get(task.node_id), task.node_id)
            yield (*step, _event(service, task, name, cause))


def _unneeded_replacements(
    service: Service, slots: Iterable[Slot], evicted: set[str]
) -> list[Task]:
    """Return the surge replacements whose eviction was cancelled, unless they are on another node.

    The scheduler may be the first to see that the node is available again. An evicted replacement
    is omitted, because its eviction shuts it down, and a task cannot also be marked for removal.
    """
    unneeded: dict[str, Task] = {}
    for slot in slots:
        for task in slot.holders[:-1]:
            if task.id not in evicted and is_serving(task) and is_current_version(service, task):
                for replacement in surge_replacements(slot, task):
                    is_beside = replacement.node_id == task.node_id and not is_serving(replacement)
                    if is_beside or is_unschedulable(replacement):
                        unneeded[replacement.id] = replacement
    return [task for task in unneeded.values() if task.id not in evicted]


def _evict_within_budget(
    service: Service,
    slot: Slot,
    task: Task,
    budget: RemainingBudget,
    now_ms: int,
    *,
    avoids_overlap: bool,
) -> tuple[Action, ...]:
    """Return the actions that evict a serving task within the budget, or none if it must wait."""
    starts_first = task.eviction.starts_first and not is_at_most_one(task)
    may_surge = (budget.uses_surge or starts_first) and not has_data(service, task)
    prefers_stop = starts_first and avoids_overlap and len(slot.holders) == 1
    if (prefers_stop or not may_surge) and budget.take_unavailable():
        return _replace(service, slot, task, now_ms, avoids_overlap=avoids_overlap)
    if not may_surge:
        return ()
    replacements = surge_replacements(slot, task)
    if not replacements:
        return (_create(slot, _moved(task)),) if starts_first or budget.take_surge() else ()
    if any(is_serving(replacement) for replacement in replacements):
        return (_stop(task),)
    is_late = not starts_first and surge_deadline_ms(service, replacements) <= now_ms
    return (_stop(task),) if is_late and budget.take_unavailable() else ()


def has_data(service: Service, task: Task) -> bool:
    """Return whether a task has data that its replacement must not use at the same time."""
    is_single = any(task.anonymous_volumes.values()) and desired_replicas(service) == 1
    return is_single or any(mounted_volumes(task.spec)) or bool(written_keys(task.spec))


def _stop(task: Task) -> Action:
    return SetDesiredState(task.id, TASK_STATE_SHUTDOWN)


def _replace(
    service: Service, slot: Slot, task: Task, now_ms: int, *, avoids_overlap: bool
) -> tuple[Action, ...]:
    replacement = _moved(task)
    if avoids_overlap and not is_held_for_data(replacement):
        drain_timeout_s = service.spec.endpoint.drain_timeout_s
        replacement.start_after_ms = stop_deadline_ms([task], now_ms, drain_timeout_s)
        replacement.stop_first = True
    return _stop(task), _create(slot, replacement)


def _replace_lost(service: Service, slot: Slot, task: Task) -> tuple[Action, ...]:
    replacement = successor(task)
    replacement.last_node_id = last_node_id(task)
    if spreads_after_failure(service):
        replacement.displaced_from_node_id = task.node_id
    return _stop(task), _create(slot, replacement)


def _moved(task: Task) -> Task:
    """Return the replacement of a task that leaves a working node."""
    replacement = successor(task)
    replacement.displaced_from_node_id = ""
    return replacement


def _create(slot: Slot, replacement: Task) -> Action:
    return CreateTask(hold_for_predecessors(replacement, slot.tasks))


def _pending_evictions(
    slots: Iterable[Slot],
    nodes: Mapping[str, Node],
    now_ms: int,
    find_volume: VolumeById,
    node_wait_ms: int,
) -> Iterator[tuple[Slot, Task, EvictionCause]]:
    """Yield the tasks that must or should leave their nodes, each with the cause."""
    causes: dict[tuple[str, int], EvictionCause | None] = {}
    for slot in slots:
        for task in slot.holders:
            if not has_node(task) or not is_live(task) or not should_run(task):
                continue
            key = (task.node_id, task.spec_version)
            if key not in causes:
                causes[key] = _node_cause(task, nodes.get(task.node_id), now_ms, node_wait_ms)
            cause = causes[key]
            if cause is not None and _stays_with_data(task, nodes.get(task.node_id), find_volume):
                cause = None
            if (cause := cause or _requested_cause(task)) is not None:
                yield slot, task, cause


def _stays_with_data(task: Task, node: Node | None, find_volume: VolumeById) -> bool:
    """Return whether a task stays on a node that it would otherwise have to leave.

    A task with a bound volume cannot be replaced while its node is down, and may still be running.
    If its volumes are plain ones, their move takes it away (volumes/relocation.py).
    """
    rows = filter(None, map(find_volume, task.volumes.values()))
    bound = [row for row in rows if is_bound(row) and not (row.removing or row.anonymous.optional)]
    return node is not None and bool(bound) and (is_down(node) or all(map(follows_tasks, bound)))


def _node_cause(
    task: Task, node: Node | None, now_ms: int, node_wait_ms: int
) -> EvictionCause | None:
    is_awaited = wait_end_ms(node, node_wait_ms, now_ms) is not None
    reason = eviction_reason(task.spec, node, now_ms, may_be_down=is_awaited)
    return (
        EvictionCause(reason, is_voluntary=node is not None and is_drained(node))
        if reason
        else None
    )


def _requested_cause(task: Task) -> EvictionCause | None:
    if not task.HasField("eviction"):
        return None
    return EvictionCause(
        task.eviction.reason, is_voluntary=not task.eviction.at_once, is_node_wide=False
    )


def _reported_nodes(slots: Iterable[Slot], nodes: Mapping[str, Node]) -> set[str]:
    """Return the nodes whose evictions were already reported since the node last changed."""
    return {
        task.node_id
        for slot in slots
        for task in slot.tasks
        if not occupies_slot(task)
        and (node := nodes.get(task.node_id)) is not None
        and task.updated_at_ms >= node.updated_at_ms
    }


def _event(service: Service, task: Task, node: str, cause: EvictionCause) -> Action:
    if cause.is_node_wide:
        return events.service_event(
            service,
            "TasksMoved",
            f"rescheduling the tasks of {service.spec.name}: node {node} {cause.reason}",
            warning=True,
        )
    return events.service_event(
        service,
        "TaskEvicted",
        f"{events.task_name(task)} is evicted from {node}: it {cause.reason}",
    )
