"""Resolves the volume node affinity of new tasks before they are scheduled.

An unbound pinned volume is bound to the node of its first task. Only one of its tasks is therefore
scheduled at a time, and the others wait until that task has a node.
"""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model.events import task_name
from swarmpy.core.model.task import occupies_slot
from swarmpy.core.model.volumes import (
    NO_AFFINITY,
    VolumeAffinity,
    VolumeLookup,
    mounted_volumes,
    volume_affinity_of,
    volume_uses,
)
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING


class VolumeAffinityResolver:
    """Tracks where volumes are bound, and which task will bind each unbound pinned volume."""

    def __init__(self, tasks: Iterable[Task], find: VolumeLookup) -> None:
        self._tasks = tasks
        self._find = find
        self._first: dict[str, Task] | None = None
        """Volume id -> the task that will bind it. Computed on first use."""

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
            return affinity
        binding = self._binding_tasks()
        for use in unbound:
            first = binding.get(use.declared.id)
            if first is not None:
                reason = f"volume {use.name} has no node until {task_name(first)} is scheduled"
                return VolumeAffinity(conflict=reason)
        binding.update((use.declared.id, task) for use in unbound)
        return affinity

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
