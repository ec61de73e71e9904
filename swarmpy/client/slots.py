"""Groups a service's tasks into slots. The newest task of the newest spec gives a slot's status.

Tasks that replace each other share a slot. For services without numbered slots, each node is a
slot.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass

from swarmpy.core.model.events import task_name, termination_reason
from swarmpy.core.model.pod import crash_loop_message
from swarmpy.core.model.service import is_current_version, is_job, may_complete
from swarmpy.core.model.slots import SlotKey, oldest_first, slot_key
from swarmpy.core.model.task import (
    has_completed,
    has_failed,
    is_live,
    is_ready,
    occupies_slot,
    should_run,
)
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE

FAILURES_ALLOWED = 3
"""Number of failures of one slot during a wait at which it is considered unhealthy."""


@dataclass(frozen=True, slots=True)
class Slot:
    """The tasks of the newest spec in one slot, oldest first. There is at least one."""

    service: Service
    tasks: tuple[Task, ...]

    @property
    def newest(self) -> Task:
        return self.tasks[-1]

    @property
    def is_wanted(self) -> bool:
        """Whether the slot still exists, rather than having been scaled down."""
        return occupies_slot(self.newest)

    @property
    def is_served(self) -> bool:
        """Whether the task is running and ready, or has completed where that is allowed."""
        if is_ready(self.newest):
            return should_run(self.newest) and not is_job(self.service)
        return (
            self.is_wanted
            and has_completed(self.newest)
            and may_complete(self.service, self.newest)
        )

    def failures(self, since_version: int = 0) -> list[Task]:
        """Return the tasks that failed or exited unexpectedly after `since_version`."""
        return [
            task
            for task in self.tasks
            if task.version > since_version
            and (has_failed(task) or (has_completed(task) and not may_complete(self.service, task)))
        ]

    def unhealthy(self, since_version: int) -> str:
        """Return why the slot is unhealthy (restarts given up, or repeated failures), or ""."""
        looping = crash_loop_message(self.newest.status.containers)
        if looping and is_live(self.newest) and self.is_wanted:
            return f"{task_name(self.newest)}: {looping}"
        failures = self.failures(since_version)
        if self.is_served or not failures:
            return ""
        given_up = failures[-1] == self.newest and self.newest.desired_state == TASK_STATE_COMPLETE
        if not given_up and len(failures) < FAILURES_ALLOWED:
            return ""
        times = "failed" if len(failures) == 1 else f"failed {len(failures)} times"
        return f"{task_name(failures[-1])} {times}: {termination_reason(failures[-1])}"


def slots_of(service: Service, tasks: Iterable[Task]) -> list[Slot]:
    """Group the tasks of a service's newest spec by slot. `tasks` must be sorted by slot."""
    groups: dict[SlotKey, list[Task]] = {}
    for task in tasks:
        if is_current_version(service, task):
            groups.setdefault(slot_key(task), []).append(task)
    for group in groups.values():
        group.sort(key=lambda task: (is_live(task) and occupies_slot(task), oldest_first(task)))
    return [Slot(service, tuple(group)) for group in groups.values()]


def is_left_over(service: Service, task: Task) -> bool:
    """Return whether a task has an older spec and is not yet being shut down."""
    return is_live(task) and occupies_slot(task) and not is_current_version(service, task)
