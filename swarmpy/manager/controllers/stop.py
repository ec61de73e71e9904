"""Shuts down the tasks of stopped services, each after those of the services that depend on it.

The tasks stay as history, with their logs and anonymous volumes. One that has completed keeps its
slot, so it does not run again. The other orchestrators leave a stopped service alone.
"""

from collections.abc import Iterable, Sequence
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Decision, SetDesiredState, batch_steps
from swarmpy.core.model.service import phase
from swarmpy.core.model.task import occupies_slot
from swarmpy.core.status.replicas import Replicas, has_finished
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.controllers.service_base import tasks_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class StopController(Controller):
    """One key per stopped service."""

    tables: ClassVar[tuple[str, ...]] = ("services", "tasks", "nodes")

    def keys(self, view: View) -> Iterable[str]:
        return view.services.distinct("stopped")

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        return self.keys(self.store.view)

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        view = self.store.view
        return self.keys(view) if view.services.by("stopped", service_id) else ()

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        service = view.services.find(key)
        if service is None or not phase(service).is_stopped:
            return NO_ACTION
        tasks = (task for task in tasks_of(view, service) if occupies_slot(task))
        due = [task for task in tasks if not has_finished(service, task)]
        if not due or _is_needed(view, service):
            return NO_ACTION
        return batch_steps((SetDesiredState(task.id, TASK_STATE_SHUTDOWN),) for task in due)


def _is_needed(view: View, service: Service) -> bool:
    """Return whether a stopped service that depends on it, even indirectly, is still running."""
    found = [service]
    for row in found:
        found += (one for one in view.services.by("depends_on", row.spec.name) if one not in found)
    nodes = view.nodes.by_id()
    stopped = (row for row in found[1:] if phase(row).is_stopped)
    return any(Replicas(row, tasks_of(view, row), nodes).live for row in stopped)
