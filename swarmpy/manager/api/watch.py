"""Handlers that list events and watch objects: the current state first, then every change."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from typing import Any

from swarmpy.core.auth.rbac import READ
from swarmpy.core.model import kubernetes_object
from swarmpy.core.model.events import event_matches
from swarmpy.errors import InvalidInput
from swarmpy.manager.api.files import without_data
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.server import Send
from swarmpy.pb.control_pb2 import (
    ListEventsRequest,
    ListEventsResponse,
    RemovedRow,
    WatchBatch,
    WatchChange,
    WatchRequest,
)
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange


class Events:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def list_events(self, request: ListEventsRequest) -> ListEventsResponse:
        """Return all events, or those of one object given by id or name, oldest first.

        A service's events include those of its tasks.
        """
        events = (await self._ctx.read()).events
        matching = [row for row in events if event_matches(row, request.object)]
        return ListEventsResponse(events=matching)


MAX_PENDING_COMMITS = 256
"""Commits buffered for one slow client. Beyond this they are replaced by one resync."""
FIELD_OF = {
    "nodes": "node",
    "services": "service",
    "revisions": "revision",
    "cron_jobs": "cron_job",
    "tasks": "task",
    "networks": "network",
    "load_balancers": "load_balancer",
    "routes": "route",
    "network_policies": "network_policy",
    "accounts": "account",
    "roles": "role",
    "role_bindings": "role_binding",
    "configs": "config",
    "secrets": "secret",
    "volumes": "volume",
    "stacks": "stack",
    "events": "event",
}
"""Tables that may be watched. Clusters and join tokens are excluded because they hold secrets."""


class Watch:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def watch(self, request: WatchRequest, send: Send) -> None:
        """Send all matching objects, then one batch per commit that changes any, until cancelled.

        A client that falls behind receives the full state again.
        """
        unknown = [table for table in request.tables if table not in FIELD_OF]
        if unknown:
            raise InvalidInput(
                f"unknown table {unknown[0]!r}: expected one of {', '.join(FIELD_OF)}"
            )
        watch_filter = WatchFilter(await self._ctx.read(), request)
        store = self._ctx.store
        with store.watching(watch_filter.tables, MAX_PENDING_COMMITS) as watch:
            async for commit in watch:
                batch = watch_filter.batch(store.view, store.index, commit)
                if batch is not None:
                    await send(batch)


class WatchFilter:
    """Selects the objects that one watch covers."""

    def __init__(self, view: View, request: WatchRequest) -> None:
        """Raises NotFound when the service or stack does not exist."""
        self.tables = tuple(request.tables) or tuple(FIELD_OF)
        if request.HasField("kubernetes"):
            self.tables += (kubernetes_object.TABLE,)
        self._kubernetes = request.kubernetes
        self._secret_reads = [
            item
            for item in request.reads
            if item.resource == "secrets" and not item.group and item.verb in READ
        ]
        self._stack_id = view.stacks.resolve(request.stack).id if request.stack else ""
        self._services: set[str] = set()
        if request.service:
            self._services.add(view.services.resolve(request.service).id)
        self._is_filtered = bool(request.stack or request.service)
        self._names_nodes = "nodes" in request.tables

    def batch(self, view: View, index: int, commit: Commit) -> WatchBatch | None:
        """Return the changes of a commit that match this watch, or None if there are none."""
        if commit.resync:
            return self._snapshot(view, index)
        changes = list(self._changes(view, commit.changes))
        return WatchBatch(index=commit.index, changes=changes) if changes else None

    def _snapshot(self, view: View, index: int) -> WatchBatch:
        """Each object is copied once, directly into the batch: there can be many thousands."""
        batch = WatchBatch(index=index, resync=True)
        add = batch.changes.add
        for table in self.tables:
            rows: Iterable[Any] = view.table(table)
            if table == "tasks" and self._services and not self._stack_id:
                rows = view.tasks.by("service_id", min(self._services))
            if self._is_filtered or table in {"accounts", kubernetes_object.TABLE}:
                rows = [row for row in rows if self._matches(view, table, row)]
            if table in {"secrets", kubernetes_object.TABLE}:  # these are redacted
                batch.changes.extend(self._to_change(table, row) for row in rows)
            else:
                for row in rows:
                    getattr(add(), FIELD_OF[table]).CopyFrom(row)
        return batch

    def _changes(self, view: View, changes: Iterable[RowChange]) -> Iterator[WatchChange]:
        for change in changes:
            if not self._matches(view, change.table, change.new or change.old):
                continue
            if change.new is None:
                yield WatchChange(removed=RemovedRow(table=change.table, id=change.id))
            else:
                yield self._to_change(change.table, change.new)

    def _matches(self, view: View, table: str, row: Any) -> bool:
        if table == kubernetes_object.TABLE:
            kinds, namespace = self._kubernetes.kinds, self._kubernetes.namespace
            is_in_scope = not namespace or row.namespace in {"", namespace}
            return is_in_scope and (not kinds or row.kind in kinds)
        if table == "accounts" and row.HasField("sso"):  # a person, not a service account
            return False
        return not self._is_filtered or self._matches_filter(view, table, row)

    def _matches_filter(self, view: View, table: str, row: Any) -> bool:
        match table:
            case "services" | "cron_jobs":
                return self._matches_service(view, row.id) or row.stack_id == self._stack_id != ""
            case "tasks":
                return self._matches_service(view, row.service_id)
            case "stacks":
                return bool(row.id == self._stack_id)
            case "nodes":
                return self._names_nodes
            case "events":
                task = view.tasks.find(row.object_id)
                service_id = row.object_id if task is None else task.service_id
                return self._matches_service(view, service_id)
            case _:
                return False

    def _matches_service(self, view: View, service_id: str) -> bool:
        """Match a service. Matches are remembered because tasks may outlive their service."""
        service = view.services.find(service_id)
        if service is not None and service.stack_id == self._stack_id != "":
            self._services.add(service_id)
        return service_id in self._services

    def _to_change(self, table: str, row: Any) -> WatchChange:
        if table == kubernetes_object.TABLE:
            shown = row if self._reads_values(row) else kubernetes_object.redact(row)
            return WatchChange(kubernetes_object=shown)
        if table == "secrets":
            row = without_data(row)
        fields: dict[str, Any] = {FIELD_OF[table]: row}
        return WatchChange(**fields)

    def _reads_values(self, row: KubernetesObject) -> bool:
        """Return whether the request names this Secret, so that the read was audited."""
        return any(
            item.namespace in {"", row.namespace} and item.name in {"", row.name}
            for item in self._secret_reads
        )
