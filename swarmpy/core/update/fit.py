"""Checks that the new tasks of an update have a node, before their predecessors are stopped.

    fits beside the old task ── start-first, if that is configured
    fits without it ─────────── stop-first
    does not fit ────────────── the old task keeps running, and the update reports an obstacle

The scheduler runs on a model of the nodes, without stopping, retiring and preemptible tasks. The
nodes of the old tasks are tried first, so the usual cost does not depend on the size of the swarm.
"""

from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import NamedTuple

from swarmpy.core.findings.causes import set_message
from swarmpy.core.model.actions import SetPendingReason
from swarmpy.core.model.node import as_recovered, is_down, needs_repair
from swarmpy.core.model.service import is_job, phase, rules_of, runs_to_completion
from swarmpy.core.model.slots import Slot, SlotKey, occupied_slots
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.model.volumes import (
    VolumeLookup,
    follows_tasks,
    is_held,
    volume_affinity_of,
    volume_uses,
)
from swarmpy.core.orchestrator.preempt import is_preemptible
from swarmpy.core.orchestrator.task_factory import is_current, near_data_of, new_task
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.scheduler.filters.base import TaskRequirements
from swarmpy.core.scheduler.node_info import build_node_infos
from swarmpy.core.scheduler.place import has_required_affinity, place
from swarmpy.core.storage.anonymous import needs_stop_first
from swarmpy.core.update.progress import UpdateStage
from swarmpy.core.update.strategies import Replacement, spare_stops
from swarmpy.core.update.update import Update
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    Node,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import FAILURE_ACTION_CONTINUE, TASK_STATE_PENDING


@dataclass(frozen=True, slots=True)
class Capacity:
    """What the check reads."""

    nodes: Mapping[str, Node]
    tasks_on: Callable[[str], Iterable[Task]]
    tasks_of: Callable[[str], Iterable[Task]]
    context: SchedulingContext
    find_volume: VolumeLookup


class Fit(NamedTuple):
    replacements: Sequence[Replacement] = ()
    """Those that may begin now."""
    obstacle: str = ""
    """Why a new task has no node."""
    is_definite: bool = False
    """Whether the obstacle stays until a person acts."""


def check_fit(update: Update, due: Sequence[Replacement], capacity: Capacity) -> Fit:
    """Return which of the `due` replacements may begin, and in which order each.

    New tasks that are already pending are checked too. Pods are not: as in Kubernetes, they are
    created and stay pending, unless that would stop a task on a node which cannot start another.
    """
    model = _Model(update.service, capacity)
    due = _with_anonymous_volumes(update, due, capacity.find_volume)
    active = update.progress.at(UpdateStage.IN_PROGRESS)
    pending = [slot for slot in active if model.is_pending(slot)]
    if rules_of(update.service.spec).is_kubernetes:
        needs_check = any(model.has_unusable_node(one.slot) for one in due)
    else:
        needs_check = bool(due or pending)
    if not needs_check:
        return Fit(due)
    waiting = [Replacement(slot, starts_first=model.has_old_task(slot)) for slot in pending]
    wanted = [*waiting, *due]
    stopping = [one.slot for one in wanted if not one.starts_first]
    unplaced = model.unplaced([one.slot for one in wanted], stopping)
    blocked = [one for one in wanted if one.slot.key in unplaced and model.has_old_task(one.slot)]
    is_busy = any(slot.key not in unplaced for slot in active)
    if not blocked:
        stuck = [slot for slot in pending if slot.key in unplaced and _fails_update(update, slot)]
        is_stuck = stuck and not (due or is_busy)
        return model.explain(pending, unplaced[stuck[0].key]) if is_stuck else Fit(due)
    surging = [one for one in due if one.starts_first and one.slot.key not in unplaced]
    if is_busy or surging:  # those slots may release what the others need
        return Fit(surging)
    surplus = [one.slot for one in wanted if one.starts_first]
    slots = [one.slot for one in due if not one.starts_first]
    slots += surplus[: spare_stops(update, len(slots))]
    if not slots:
        return model.explain([blocked[0].slot], unplaced[blocked[0].slot.key], keeps_old=True)
    checked = [*(one.slot for one in waiting if not one.starts_first), *slots]
    unplaced = model.unplaced(checked, checked)
    if unplaced and not model.fits_with_blocked_updates(checked):
        return model.explain(checked, next(iter(unplaced.values())))
    return Fit([Replacement(slot, starts_first=False) for slot in slots])


def _with_anonymous_volumes(
    update: Update, due: Sequence[Replacement], find: VolumeLookup
) -> list[Replacement]:
    """Let the slots with an anonymous volume stop first: only one task can mount it."""
    others, with_volumes = [], []
    for one in due:
        if one.starts_first and any(needs_stop_first(task, find) for task in one.slot.holders):
            with_volumes.append(Replacement(one.slot, starts_first=False))
        else:
            others.append(one)
    if not with_volumes:
        return others
    stopping = sum(not one.starts_first for one in others)
    # A budget that allows no stop would block the update forever.
    is_idle = not (others or update.is_waiting)
    return [*others, *with_volumes[: max(spare_stops(update, stopping), is_idle)]]


def _fails_update(update: Update, slot: Slot) -> bool:
    """Return whether a pending task without a running predecessor ends the update early.

    The progress deadline decides about one that may be tolerated, or that only scales up.
    """
    service, config = update.service, update.config
    if config.failure_action == FAILURE_ACTION_CONTINUE or config.max_failure_ratio:
        return False
    holders = (task for entry in update.progress.slots for task in entry.slot.holders)
    is_replacement = not all(is_current(service, task) for task in slot.tasks)
    return is_replacement or not any(has_node(one) and is_current(service, one) for one in holders)


def pending_task(service: Service, slot: Slot, find_volume: VolumeLookup) -> Task:
    """Return the slot's new task as the scheduler will see it.

    It has a pending reason if its volumes keep it from being scheduled.
    """
    task = near_data_of(new_task(service, slot=slot.number, node_id=slot.node_id), slot.tasks[-1])
    task.id, task.status.state = slot.tasks[-1].id, TASK_STATE_PENDING
    affinity = volume_affinity_of(task, volume_uses(task, find_volume))
    affinity.apply_to(task)
    set_message(task, affinity.conflict)
    return task


@dataclass(frozen=True, slots=True)
class _Model:
    service: Service
    capacity: Capacity

    def is_pending(self, slot: Slot) -> bool:
        newest = slot.holders[-1]
        return is_current(self.service, newest) and not has_node(newest)

    def has_old_task(self, slot: Slot) -> bool:
        """Return whether replacing the slot's task would stop one that may be working."""
        nodes = self.capacity.nodes
        return any(
            has_node(task) and is_live(task) and not is_down(nodes.get(task.node_id))
            for task in slot.holders
        )

    def has_unusable_node(self, slot: Slot) -> bool:
        nodes = self._nodes({task.node_id for task in slot.holders if is_live(task)})
        return any(map(needs_repair, nodes))

    def unplaced(self, slots: Sequence[Slot], stopping: Iterable[Slot]) -> dict[SlotKey, str]:
        """Return why the new tasks of `slots` find no node once those of `stopping` are gone."""
        tasks, gone = self._new_tasks(self.service, slots), _task_ids(stopping)
        home = {task.node_id for slot in slots for task in slot.holders}
        is_local = not _has_topology_rules(self.service)
        reasons = self._place(tasks, gone, self._nodes(home if is_local else None))
        if reasons and is_local and not slots[0].node_id:
            reasons = self._place(tasks, gone, self._nodes())
        return {slot.key: reasons[key] for slot in slots if (key := slot.tasks[-1].id) in reasons}

    def fits_with_blocked_updates(self, slots: Sequence[Slot]) -> bool:
        """Return whether services only wait for each other, as two that exchange host ports."""
        tasks, gone = self._new_tasks(self.service, slots), _task_ids(slots)
        for other in self.capacity.context.services.values():
            is_sibling = other.stack_id == self.service.stack_id and other.id != self.service.id
            if is_sibling and _is_updating(other) and other.rollout.unplaceable:
                occupied = occupied_slots(self.capacity.tasks_of(other.id)).values()
                outdated = [one for one in occupied if not is_current(other, one.holders[0])]
                tasks += self._new_tasks(other, outdated)
                gone |= _task_ids(outdated)
        return len(tasks) > len(slots) and not self._place(tasks, gone, self._nodes())

    def explain(self, slots: Sequence[Slot], reason: str, *, keeps_old: bool = False) -> Fit:
        """Return the obstacle. It is definite if no recovery, update or move can remove it."""
        service, capacity = self.service, self.capacity
        tasks, gone = self._new_tasks(service, slots), _task_ids(() if keeps_old else slots)
        uses = [use for task in tasks for use in volume_uses(task, capacity.find_volume)]
        volumes = [use.volume for use in uses if use.volume is not None]
        others = (row for row in capacity.context.services.values() if row.id != service.id)
        changing = [row for row in others if _may_release_resources(row)]
        awaits_volume = any(is_held(x) or x.missing or x.HasField("restore") for x in volumes)
        awaits_neighbor = has_required_affinity(tasks[0]) and any(map(_is_updating, changing))
        if awaits_volume or awaits_neighbor:
            return Fit(obstacle=reason)
        can_move = not keeps_old and all(follows_tasks(use.declared) for use in uses if use.node_id)
        is_global = bool(slots[0].node_id)
        if can_move and not is_global:
            for task in tasks:
                task.node_id = task.bound_by = ""
        is_retried = any(row.move.error for row in volumes)
        if service.volume_error and not (is_retried or self._place(tasks, gone, self._nodes())):
            return Fit((), service.volume_error, is_definite=True)  # only the data cannot follow
        gone.update(task.id for row in changing for task in capacity.tasks_of(row.id))
        is_definite = bool(self._place(tasks, gone, map(as_recovered, self._nodes())))
        return Fit((), reason, is_definite)

    def _new_tasks(self, service: Service, slots: Iterable[Slot]) -> list[Task]:
        find = self.capacity.find_volume
        tasks = [pending_task(service, slot, find) for slot in slots]
        for task in (task for task in tasks if task.pending_reason):
            bound = [use for use in volume_uses(task, find) if use.node_id]
            fixed = {use.node_id for use in bound if not follows_tasks(use.declared)}
            is_scattered = len({use.node_id for use in bound}) > 1
            if is_scattered and len(fixed) <= 1:
                task.pending_reason = ""  # the volumes are moved together once the task exists
        return tasks

    def _nodes(self, ids: Collection[str] | None = None) -> list[Node]:
        nodes = self.capacity.nodes
        return [nodes[key] for key in (nodes if ids is None else sorted(ids)) if key in nodes]

    def _place(
        self, tasks: Sequence[Task], gone: Collection[str], nodes: Iterable[Node]
    ) -> dict[str, str]:
        """Return the pending reasons by task id."""
        context, spec, nodes = self.capacity.context, self.service.spec.task, list(nodes)
        preempts = not (spec.never_preempts or any(task.node_id for task in tasks))

        def stays(task: Task) -> bool:
            is_lower = task.service_id != self.service.id and task.spec.priority < spec.priority
            is_victim = preempts and is_lower and is_preemptible(task, context.services)
            owner = context.services.get(task.service_id)
            makes_way = is_victim or (owner is not None and phase(owner).is_retiring)
            return is_live(task) and occupies_slot(task) and task.id not in gone and not makes_way

        competitors: Iterable[Task] = ()
        if any(map(_competes, tasks)):
            competitors = (task for node in nodes for task in self.capacity.tasks_on(node.id))
        infos = build_node_infos(nodes, filter(stays, competitors), 0)
        placements = place((task for task in tasks if not task.pending_reason), infos, context)
        return {task.id: task.pending_reason for task in tasks if task.pending_reason} | {
            one.task_id: one.reason for one in placements if isinstance(one, SetPendingReason)
        }


def _task_ids(slots: Iterable[Slot]) -> set[str]:
    return {task.id for slot in slots for task in slot.holders}


def _competes(task: Task) -> bool:
    """Return whether other tasks can keep this one off a node."""
    needs = TaskRequirements.of(task)
    amounts = (needs.nano_cpus, needs.memory_bytes, needs.disk_bytes, needs.max_replicas_per_node)
    return any((*amounts, needs.generic, needs.ports, needs.terms, needs.skews))


def _has_topology_rules(service: Service) -> bool:
    placement = service.spec.task.placement
    return bool(placement.affinity or placement.anti_affinity or placement.topology_spread)


def _is_updating(service: Service) -> bool:
    is_active = service.rollout.state in {ROLLOUT_STATE_UPDATING, ROLLOUT_STATE_ROLLING_BACK}
    return is_active and not service.paused


def _may_release_resources(service: Service) -> bool:
    is_advancing = _is_updating(service) and not service.rollout.unplaceable
    return is_advancing or service.removing or is_job(service) or runs_to_completion(service)
