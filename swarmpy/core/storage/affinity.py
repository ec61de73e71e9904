"""Decides where a new task may start, and whether it may yet: `may_start` of the model for data.

A pinned or bound volume gets the node of its first task. Only one of its tasks is therefore
scheduled at a time, and the others wait until that task has a node. All data of a group
(`data_group`) must end up on one node, so their first tasks also take turns.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field, replace
from itertools import islice

from swarmpy.core.findings.causes import cause_of, coded
from swarmpy.core.model.binds import all_constraints
from swarmpy.core.model.events import RecordEvent, node_name, task_event, task_name
from swarmpy.core.model.task import is_unschedulable, occupies_slot
from swarmpy.core.model.volumes import (
    NO_AFFINITY,
    VolumeAffinity,
    VolumeLookup,
    VolumeUse,
    data_kind,
    describe,
    has_separate_copies,
    is_dispensable,
    is_single,
    may_have_data,
    mounted_volumes,
    volume_affinity_of,
    volume_uses,
    workload_of,
)
from swarmpy.core.storage.model import DataGroup, data_group, keeps_data_on_node
from swarmpy.core.storage.writers import DepartingWriters
from swarmpy.pb.causes_pb2 import CAUSE_HANDOVER, CAUSE_VOLUME_PLACEMENT
from swarmpy.pb.objects_pb2 import Node, Service, Task, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING


@dataclass(frozen=True, slots=True)
class AffinityState:
    tasks: Iterable[Task]
    find: VolumeLookup
    users_of: Callable[[Volume], Iterable[Service]] = lambda _volume: ()
    """Returns the services, and the cron jobs in that form, that use a volume."""
    tasks_of: Callable[[str], Iterable[Task]] = lambda _service_id: ()
    services: Mapping[str, Service] | None = None
    """None for a forecast, in which no task departs."""
    nodes: Mapping[str, Node] = field(default_factory=dict)


def may_start(task: Task, used: list[VolumeUse], departing: DepartingWriters) -> VolumeAffinity:
    """Return the node of a NEW task's data. A non-empty `conflict` is the reason it must wait."""
    affinity = volume_affinity_of(task, used)
    reason = affinity.conflict or departing.wait_reason(task, affinity.node_id)
    return VolumeAffinity(conflict=reason) if reason else affinity


def awaits_data(task: Task) -> bool:
    """Return whether a task waits for a hold, a move, a departing writer or another task's node.

    These waits end by themselves, unlike that for a missing volume.
    """
    return cause_of(task) in {CAUSE_HANDOVER, CAUSE_VOLUME_PLACEMENT}


def group_of(volumes: Iterable[Volume], state: AffinityState) -> DataGroup[Service]:
    """Return the names of the volumes that must share a node with these, and their users."""

    def users_of(name: str) -> Iterator[tuple[str, Service]]:
        volume = state.find(name)
        return ((user.spec.name, user) for user in (state.users_of(volume) if volume else ()))

    def names(user: Service) -> Iterator[str]:
        template = Task(spec=user.spec.task, service_name=user.spec.name)
        tasks = (template, *islice(filter(occupies_slot, state.tasks_of(user.id)), 1))
        uses = (use for task in tasks for use in volume_uses(task, state.find))
        return (use.name for use in uses if is_single(use.declared) and not use.is_optional)

    return data_group((volume.spec.name for volume in volumes), users_of, names)


class VolumeAffinityResolver:
    """Tracks where volumes are bound, and which task will bind each that has no node."""

    def __init__(self, state: AffinityState) -> None:
        self._state = state
        self._departing = DepartingWriters(
            state.tasks, state.services, state.nodes, state.find, state.tasks_of
        )
        self._first: dict[str, Task] | None = None
        """Volume name -> the task that will bind it. Computed on first use."""
        self._taken: dict[str, set[str]] = {}
        """Service id -> the nodes that its tasks are on or prefer. Computed on first use."""

    def resolve(self, task: Task) -> VolumeAffinity:
        """Return the result of `may_start`, completed for volumes that have no node yet."""
        if not may_have_data(task):
            return NO_AFFINITY
        used = volume_uses(task, self._state.find)
        affinity = may_start(task, used, self._departing)
        if affinity.conflict or affinity.node_id:
            return affinity
        near = next((use.declared.node_ids[0] for use in used if use.is_optional), "")
        unbound = [use.declared for use in used if use.awaits_first_task]
        if not unbound:
            return replace(affinity, preferred_node_id=near or self._unused_copy(task, used))
        own, binding = [row.spec.name for row in unbound], self._binding_tasks()
        group = group_of((row for row in unbound if row.binding), self._state)
        for name in (*own, *group.keys):
            first = binding.get(name)
            if first is not None and (name in own or not is_unschedulable(first)):
                reason = f"volume {name} has no node until {task_name(first)} is scheduled"
                return VolumeAffinity(conflict=coded(CAUSE_VOLUME_PLACEMENT, reason))
        binding.update(dict.fromkeys(own, task))
        placed = [row for row in map(self._state.find, group.keys) if row and row.node_ids]
        rules = {
            rule
            for row in unbound
            for user in (self._state.users_of(row) if row.binding else ())
            if user.spec.name != workload_of(task)
            for rule in all_constraints(user.spec.task)
        }
        fixed = [row.node_ids[0] for row in placed if data_kind(row).is_host_path]
        rules.update(f"node.id=={key}" for key in fixed[:1] if not all_constraints(task.spec))
        return replace(
            affinity,
            constraints=tuple(sorted(rules.difference(all_constraints(task.spec)))),
            preferred_node_id=next((row.node_ids[0] for row in placed), near),
        )

    def _unused_copy(self, task: Task, used: Iterable[VolumeUse]) -> str:
        """Return a node with a per-node volume of a task that has no predecessor, or ""."""
        separate = (use.declared for use in used if has_separate_copies(use.declared))
        copies = [node_id for volume in separate for node_id in reversed(volume.node_ids)]
        if task.node_id or task.preferred_node_ids or not copies:
            return ""
        if task.service_id not in self._taken:
            holders = filter(occupies_slot, self._state.tasks_of(task.service_id))
            self._taken[task.service_id] = {
                node_id
                for other in holders
                for node_id in (other.node_id, *other.preferred_node_ids)
            }
        taken = self._taken[task.service_id]
        free = next((node_id for node_id in copies if node_id not in taken), "")
        taken.add(free)
        return free

    def _binding_tasks(self) -> dict[str, Task]:
        if self._first is None:
            pending = [
                task
                for task in self._state.tasks
                if task.status.state == TASK_STATE_PENDING and occupies_slot(task)
            ]
            self._first = {
                use.declared.spec.name: task
                for task in pending
                for use in volume_uses(task, self._state.find)
                if use.awaits_first_task
            }
        return self._first


def empty_copy_warning(
    task: Task, node_id: str, used: list[VolumeUse], find_node: Callable[[str], Node | None]
) -> RecordEvent | None:
    """Return a warning if a task that is assigned to a node leaves data behind on other nodes."""

    def names(node_ids: Iterable[str]) -> str:
        return ", ".join(node_name(find_node(key), key) for key in islice(node_ids, 5))

    for volume in (use.declared for use in used if has_separate_copies(use.declared)):
        if volume.node_ids and node_id not in volume.node_ids:
            message = (
                f"starts on {names([node_id])} with a new, empty copy of volume "
                f"{volume.spec.name}; the existing data is on {names(volume.node_ids)}"
            )
            return task_event(task, "EmptyVolume", message, warning=True)
    for use in used:
        if use.is_optional and node_id not in use.declared.node_ids:
            message = (
                f"starts on {names([node_id])} without its {describe(use.declared)}, which stays "
                f"on {names(use.declared.node_ids)}"
            )
            is_needed = not is_dispensable(use.declared)
            return task_event(task, "EmptyVolume", message, warning=True) if is_needed else None
    has_unknown = not used or len(used) < sum(1 for _ in mounted_volumes(task.spec))
    if task.loopback_ports and not keeps_data_on_node(task):
        return None  # it prefers a node because of its ports
    if has_unknown and task.preferred_node_ids and node_id not in task.preferred_node_ids:
        message = (
            f"starts on {names([node_id])}, where its local volumes do not have the data that its "
            f"predecessor wrote on {names(task.preferred_node_ids)}"
        )
        return task_event(task, "EmptyVolume", message, warning=True)
    return None
