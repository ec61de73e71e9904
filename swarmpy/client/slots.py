"""Groups the tasks of a service's newest spec into slots. Released API, built on core/status/."""

from collections.abc import Iterable
from dataclasses import dataclass

from swarmpy.client.watch.progress import failure_since
from swarmpy.core.model.service import is_current_version
from swarmpy.core.model.slots import SlotKey, oldest_first, slot_key
from swarmpy.core.model.task import (
    is_live,
    occupies_slot,
)
from swarmpy.core.status.replicas import FAILURES_ALLOWED, Replica, replica_state
from swarmpy.pb.objects_pb2 import Service, Task

__all__ = ["FAILURES_ALLOWED", "Slot", "is_left_over", "slots_of"]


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
        return self.is_wanted and self._replica.is_converged

    def failures(self, since_version: int = 0) -> list[Task]:
        """Return the tasks that failed or exited unexpectedly after `since_version`."""
        return [task for task in self._replica.crashes() if task.version > since_version]

    def unhealthy(self, since_version: int) -> str:
        """Return why the slot is unhealthy (restarts given up, or repeated failures), or ""."""
        return failure_since(self._replica, since_version) if self.is_wanted else ""

    @property
    def _replica(self) -> Replica:
        state = replica_state(self.service, self.newest, None)
        return Replica(self.service, self.newest, self.tasks, state)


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
