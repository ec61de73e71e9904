"""Resolves the volume node affinity of new tasks before they are scheduled.

An unbound pinned volume is bound to the node of its first task. Only one of its tasks is therefore
scheduled at a time, and the others wait until that task has a node.
"""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model.events import task_name
from swarmpy.core.model.task import keeps_slot
from swarmpy.core.model.volumes import ANYWHERE, Find, Home, home_of, mounted, uses
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING


class Homes:
    """Tracks where volumes are bound, and which task will bind each unbound pinned volume."""

    def __init__(self, tasks: Iterable[Task], find: Find) -> None:
        self._tasks = tasks
        self._find = find
        self._first: dict[str, Task] | None = None
        """Volume id -> the task that will bind it. Computed on first use."""

    def of(self, task: Task) -> Home:
        """Return a NEW task's affinity. A non-empty `conflict` is the reason it must wait."""
        if not any(mounted(task.spec)):
            return ANYWHERE
        used = uses(task, self._find)
        home = home_of(task, used)
        if home.conflict or home.node_id:
            return home
        open_ones = [use for use in used if use.waits_for_a_node]
        if not open_ones:
            return home
        deciding = self._deciding()
        for use in open_ones:
            first = deciding.get(use.declared.id)
            if first is not None:
                why = f"volume {use.name} has no node until {task_name(first)} is scheduled"
                return Home(conflict=why)
        deciding.update((use.declared.id, task) for use in open_ones)
        return home

    def _deciding(self) -> dict[str, Task]:
        if self._first is None:
            waiting = [
                task
                for task in self._tasks
                if task.status.state == TASK_STATE_PENDING and keeps_slot(task)
            ]
            self._first = {
                use.declared.id: task
                for task in waiting
                for use in uses(task, self._find)
                if use.waits_for_a_node
            }
        return self._first
