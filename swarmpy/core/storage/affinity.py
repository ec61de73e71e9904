"""Resolves the volume node affinity of new tasks before they are scheduled.

A pinned or bound plain volume gets the node of its first task. Only one of its tasks is therefore
scheduled at a time, and the others wait until that task has a node. Plain volumes that a service
mounts together must end up on one node, so their first tasks also take turns, and prefer that node.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable
from dataclasses import replace

from swarmpy.core.model.binds import all_constraints
from swarmpy.core.model.events import task_name
from swarmpy.core.model.task import is_unschedulable, occupies_slot
from swarmpy.core.model.volumes import (
    NO_AFFINITY,
    VolumeAffinity,
    VolumeLookup,
    VolumeUse,
    follows_tasks,
    has_separate_copies,
    mounted_volumes,
    volume_affinity_of,
    volume_uses,
)
from swarmpy.core.storage.volumes.reattach import can_be_reattached
from swarmpy.pb.objects_pb2 import Service, Task, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING


class VolumeAffinityResolver:
    """Tracks where volumes are bound, and which task will bind each that has no node."""

    def __init__(
        self,
        tasks: Iterable[Task],
        find: VolumeLookup,
        users_of: Callable[[str], Iterable[Service]] = lambda _name: (),
        tasks_of: Callable[[str], Iterable[Task]] = lambda _service_id: (),
    ) -> None:
        """`users_of` returns the services that mount a name, and `tasks_of` a service's tasks."""
        self._tasks = tasks
        self._find = find
        self._users_of = users_of
        self._tasks_of = tasks_of
        self._first: dict[str, Task] | None = None
        """Volume id -> the task that will bind it. Computed on first use."""
        self._taken: dict[str, set[str]] = {}
        """Service id -> the nodes that its tasks are on or prefer. Computed on first use."""

    def resolve(self, task: Task) -> VolumeAffinity:
        """Return a NEW task's affinity. A non-empty `conflict` is the reason it must wait."""
        if not any(mounted_volumes(task.spec)):
            return NO_AFFINITY
        used = volume_uses(task, self._find)
        affinity = volume_affinity_of(task, used)
        if affinity.conflict or affinity.node_id:
            return affinity
        unbound = [use for use in used if use.awaits_first_task]
        if not unbound:
            return replace(affinity, preferred_node_id=self._unused_copy(task, used))
        binding = self._binding_tasks()
        for use in unbound:
            first = binding.get(use.declared.id)
            if first is not None:
                reason = f"volume {use.name} has no node until {task_name(first)} is scheduled"
                return VolumeAffinity(conflict=reason)
        related = self._related_volumes(unbound)
        for volume in related:
            first = binding.get(volume.id)
            if first is not None and not is_unschedulable(first):
                reason = (
                    f"volume {volume.spec.name} has no node until {task_name(first)} is scheduled"
                )
                return VolumeAffinity(conflict=reason)
        binding.update((use.declared.id, task) for use in unbound)
        return replace(
            affinity,
            constraints=self._shared_constraints(task, unbound),
            preferred_node_id=next((row.node_ids[0] for row in related if row.node_ids), ""),
        )

    def _related_volumes(self, unbound: Iterable[VolumeUse]) -> list[Volume]:
        """Return the volumes that services mount together with these plain ones, transitively."""
        names = [use.name for use in unbound if follows_tasks(use.declared)]
        seen, related = set(names), []
        while names:
            for service in self._users_of(names.pop()):
                for name in mounted_volumes(service.spec.task):
                    if name not in seen and (row := self._find(name)) and can_be_reattached(row):
                        seen.add(name)
                        names.append(name)
                        related.append(row)
        return related

    def _shared_constraints(self, task: Task, unbound: Iterable[VolumeUse]) -> tuple[str, ...]:
        """Return the constraints of the other services that mount these plain volumes."""
        names = (use.name for use in unbound if follows_tasks(use.declared))
        users = (service for name in names for service in self._users_of(name))
        others = (service for service in users if service.id != task.service_id)
        found = {text for service in others for text in all_constraints(service.spec.task)}
        return tuple(sorted(found.difference(all_constraints(task.spec))))

    def _unused_copy(self, task: Task, used: Iterable[VolumeUse]) -> str:
        """Return a node with a per-node volume of a task that has no predecessor, or ""."""
        separate = (use.declared for use in used if has_separate_copies(use.declared))
        copies = [node_id for volume in separate for node_id in reversed(volume.node_ids)]
        if task.node_id or task.preferred_node_ids or not copies:
            return ""
        if task.service_id not in self._taken:
            holders = filter(occupies_slot, self._tasks_of(task.service_id))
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
                for task in self._tasks
                if task.status.state == TASK_STATE_PENDING and occupies_slot(task)
            ]
            self._first = {
                use.declared.id: task
                for task in pending
                for use in volume_uses(task, self._find)
                if use.awaits_first_task
            }
        return self._first
