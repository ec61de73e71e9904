"""Records whether a service's dependencies allow its current version to start.

The decision is in core/orchestrator/depends_on.py. The orchestrators read only the record.
"""

from collections.abc import Iterable, Sequence
from functools import partial
from typing import ClassVar

from swarmpy.core.model.actions import NO_ACTION, Action, Decision, SetAwaitedToCompletion
from swarmpy.core.model.service import awaits_dependencies, is_skipped, phase
from swarmpy.core.model.task import is_being_stopped
from swarmpy.core.orchestrator.depends_on import (
    dependencies_of,
    is_awaited_to_completion,
    record_dependencies,
)
from swarmpy.core.status.replicas import Replicas
from swarmpy.interfaces import Clock
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.controllers.service_base import tasks_of
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.pb.objects_pb2 import Service
from swarmpy.store.ids import IdSource
from swarmpy.store.store import Store
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


class DependencyController(Controller):
    """One key per service that has dependencies or is one."""

    tables: ClassVar[tuple[str, ...]] = (
        "services",
        "tasks",
        "nodes",
        "revisions",
        "stack_revisions",
    )

    def __init__(self, store: Store, clock: Clock, ids: IdSource) -> None:
        super().__init__(store, clock, ids)
        self._waiting: dict[str, set[str]] = {}
        """Id of a waiting service -> names of the services that its decision depends on."""

    def keys(self, view: View) -> Iterable[str]:
        self._waiting.clear()
        return [service.id for service in view.services if _is_involved(view, service)]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        if change.table != "services":
            return list(self._waiting)
        view = self.store.view
        rows = [row for row in (change.old, change.new) if row is not None]
        keys = [change.id] if any(_is_involved(view, row) for row in rows) else []
        for row in rows:
            keys += self._waiting_for(row.spec.name)
            for dependency in row.spec.depends_on:
                keys += (other.id for other in view.services.by("name", dependency.service))
        return keys

    def affected_keys_for_tasks(
        self, service_id: str, changes: Sequence[RowChange]
    ) -> Iterable[str]:
        service = self.store.view.services.find(service_id) if self._waiting else None
        return () if service is None else self._waiting_for(service.spec.name)

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        self._waiting.pop(key, None)
        service = view.services.find(key)
        if service is None or service.removing:
            return NO_ACTION

        def find(name: str) -> Service | None:
            return next(iter(view.services.by("name", name)), None)

        actions: list[Action] = []
        dependents = view.services.by("depends_on", service.spec.name)
        is_awaited = is_skipped(service) or is_awaited_to_completion(
            service, (row.spec for row in dependents if not row.cron_job_id)
        )
        if is_awaited != service.awaited_to_completion:
            actions.append(SetAwaitedToCompletion(key, is_awaited))
        if awaits_dependencies(service):
            names = (dependency.service for dependency in dependencies_of(service, find))
            self._waiting[key] = {service.spec.name, *names}
        status = service.dependencies
        is_new = service.spec.depends_on and status.met_version != service.spec_version
        if (is_new or status.after_stop) and not _is_stopping(view, service):
            newest = releases_of(view, service.stack_id)[-1:]
            actions += record_dependencies(
                service,
                find,
                lambda row: tasks_of(view, row),
                view.nodes.find,
                deployed=newest[0].spec_versions if newest else {},
                verdict_of=partial(verdict_of, view),
                now_ms=now_ms,
            )
        return Decision(tuple(actions))

    def _waiting_for(self, name: str) -> list[str]:
        return [key for key, names in self._waiting.items() if name in names]


def _is_stopping(view: View, service: Service) -> bool:
    """Return whether it is stopped, or was started before its containers had stopped."""
    tasks = tasks_of(view, service) if service.dependencies.after_stop else ()
    live = Replicas(service, tasks, view.nodes.by_id()).live
    return phase(service).is_stopped or any(map(is_being_stopped, live))


def _is_involved(view: View, service: Service) -> bool:
    is_dependency = bool(view.services.by("depends_on", service.spec.name))
    has_record = service.awaited_to_completion or service.dependencies.after_stop
    return bool(service.spec.depends_on) or has_record or is_dependency
