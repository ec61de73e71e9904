"""Handlers that list events and watch objects: the current state first, then every change."""

import asyncio
from collections.abc import Iterable, Iterator, Sequence
from contextlib import nullcontext, suppress
from typing import Any

from swarmpy.core.auth.rbac import READ
from swarmpy.core.model.events import event_matches, node_display_name, task_name
from swarmpy.core.model.kubernetes import kubernetes_object
from swarmpy.errors import InvalidInput
from swarmpy.manager.api.files import without_data
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.auth.calls import RIGHTS_TABLES
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.queries.event_owners import SUBJECT_TABLES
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
from swarmpy.rpc import call_warnings
from swarmpy.store.recent import RecentCommits, kind_topic, topics_of
from swarmpy.store.view import View
from swarmpy.store.watch import Commit, RowChange


class Events:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def list_events(self, request: ListEventsRequest) -> ListEventsResponse:
        """Return all events, or those of one object and its parts, oldest first."""
        view, reference = await self._ctx.read(), request.object
        matching = [row for row in view.events if event_matches(row, reference)]
        if reference and not matching and not _exists(view, reference):
            call_warnings.warn(
                f"no object has the name or full ID {reference!r}, and no event mentions it; "
                "a service's name starts with its stack's, as in shop_web"
            )
        return ListEventsResponse(events=matching)


def _exists(view: View, reference: str) -> bool:
    """Return whether an object that can have events has this id or name."""
    if any(reference == task_name(task) for task in view.tasks):
        return True
    if any(reference == node_display_name(node) for node in view.nodes):
        return True
    for table in map(view.table, ("stacks", "nodes", *SUBJECT_TABLES)):
        if reference in table or ("name" in table.schema.indexes and table.by("name", reference)):
            return True
    return False


MAX_PENDING_COMMITS = 256
"""Commits buffered for one slow client. Beyond this they are replaced by one resync."""
MAX_PENDING_REPLAYED = 2000
"""The same for a watch with `replay`. A resync interrupts all watchers that depend on it."""
PROGRESS_INTERVAL_S = 30.0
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
        self._recent = RecentCommits(ctx.store)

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
        # A client that reads Kubernetes objects may later watch them from that version.
        is_recorded = request.HasField("kubernetes") or request.replay or request.index_only
        with self._recent.recording() if is_recorded else nullcontext():
            if request.index_only:
                changed_at = self._recent.changed_at(watch_filter.topics)
                index = self._ctx.store.index
                await send(WatchBatch(index=index, resync=True, changed_at=changed_at))
                await asyncio.Event().wait()
            elif request.replay:
                await self._replay(watch_filter, send)
            else:
                await self._follow(watch_filter, send)

    async def _follow(self, watch_filter: WatchFilter, send: Send) -> None:
        store = self._ctx.store
        with store.watching(watch_filter.tables, MAX_PENDING_COMMITS) as watch:
            async for commit in watch:
                batch = watch_filter.batch(store.view, store.index, commit)
                if batch is not None:
                    await send(batch)

    async def _replay(self, watch_filter: WatchFilter, send: Send) -> None:
        """Send an earlier state, then a batch for every commit of the filter's topics."""
        store, topics = self._ctx.store, watch_filter.topics

        async def send_state(index: int, undone: Sequence[Commit]) -> None:
            batch = watch_filter.snapshot(store.view, index, undone)
            batch.changed_at = self._recent.changed_at(topics)
            await send(batch)

        async def send_commit(commit: Commit) -> None:
            watched = Commit(commit.index, commit.of(watch_filter.tables))
            batch = watch_filter.batch(store.view, commit.index, watched)
            batch = batch or WatchBatch(index=commit.index)
            batch.access_changed = bool(commit.of(RIGHTS_TABLES))
            await send(batch)

        with store.watching((*watch_filter.tables, *RIGHTS_TABLES), MAX_PENDING_REPLAYED) as watch:
            watch.take()
            index, commits = self._recent.replay(topics)
            if CALLER.get() is not None:
                index, commits = _after_last_owner_removal(index, commits)
            await send_state(index, commits)
            while commits:
                await send_commit(commits.pop(0))
            while True:
                with suppress(TimeoutError):
                    async with asyncio.timeout(PROGRESS_INTERVAL_S):
                        await watch.ready()
                if not watch:
                    await send(WatchBatch(index=store.index))
                elif (commit := await anext(watch)).resync:
                    watch.take()
                    await send_state(store.index, ())
                elif not topics.isdisjoint(topics_of(commit)):
                    await send_commit(commit)


def _after_last_owner_removal(index: int, commits: list[Commit]) -> tuple[int, list[Commit]]:
    """Shorten an account's replay. The namespace of a row is found through its current stack or
    service, so the account would not be sent the rows of a removed one.
    """
    for position in reversed(range(len(commits))):
        if any(change.new is None for change in commits[position].of(("stacks", "services"))):
            return commits[position].index, commits[position + 1 :]
    return index, commits


class WatchFilter:
    """Selects the objects that one watch covers."""

    def __init__(self, view: View, request: WatchRequest) -> None:
        """Raises NotFound when the service or stack does not exist."""
        self.tables = tuple(request.tables) or tuple(FIELD_OF)
        if request.HasField("kubernetes"):
            self.tables += (kubernetes_object.TABLE,)
        if request.outcomes and request.stack:
            self.tables += ("stack_revisions",)
        self._kubernetes = request.kubernetes
        self.topics = {*self.tables, *RIGHTS_TABLES}
        """What a watch with `replay` reports; see store/recent.py."""
        if request.kubernetes.kinds:
            self.topics.remove(kubernetes_object.TABLE)
            self.topics.update(map(kind_topic, request.kubernetes.kinds))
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
        self._named_tables = set(request.tables)

    def batch(self, view: View, index: int, commit: Commit) -> WatchBatch | None:
        """Return the changes of a commit that match this watch, or None if there are none."""
        if commit.resync:
            return self.snapshot(view, index)
        changes = list(self._changes(view, commit.changes))
        return WatchBatch(index=commit.index, changes=changes) if changes else None

    def snapshot(self, view: View, index: int, undone: Sequence[Commit] = ()) -> WatchBatch:
        """Return the matching objects as they were before the commits `undone`.

        Each object is copied once, directly into the batch: there can be many thousands.
        """
        batch = WatchBatch(index=index, resync=True, cluster_id=view.cluster.id)
        batch.cluster_created_at_ms = view.cluster.created_at_ms
        add = batch.changes.add
        for table in self.tables:
            rows: Iterable[Any] = view.table(table)
            if table == "tasks" and self._services and not self._stack_id:
                rows = view.tasks.by("service_id", min(self._services))
            earlier = {
                change.id: change.old
                for commit in reversed(undone)
                for change in commit.by_table.get(table, ())
            }
            if earlier:
                by_id = {row.id: row for row in rows} | earlier
                rows = [row for row in by_id.values() if row is not None]
            if self._is_filtered or table in {"accounts", kubernetes_object.TABLE}:
                rows = [row for row in rows if self._matches(view, table, row)]
            if table in {
                "secrets",
                "stack_revisions",
                kubernetes_object.TABLE,
            }:  # these are redacted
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
            is_named = self._kubernetes.name in {"", row.name}
            return is_named and is_in_scope and (not kinds or row.kind in kinds)
        if table == "accounts" and row.HasField("sso"):  # a person, not a service account
            return False
        return not self._is_filtered or self._matches_filter(view, table, row)

    def _matches_filter(self, view: View, table: str, row: Any) -> bool:  # noqa: PLR0911
        match table:
            case "services" | "cron_jobs":
                return self._matches_service(view, row.id) or row.stack_id == self._stack_id != ""
            case "tasks":
                return self._matches_service(view, row.service_id)
            case "revisions":  # a client that waits for a service needs its current verdict
                service = view.services.find(row.service_id)
                is_current = service is not None and row.number >= service.revision
                return is_current and self._matches_service(view, row.service_id)
            case "stacks":
                return bool(row.id == self._stack_id)
            case "nodes":
                return table in self._named_tables
            case "stack_revisions":
                return bool(row.stack_id == self._stack_id)
            case "volumes":
                return table in self._named_tables and row.stack_id == self._stack_id != ""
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
        if table == "stack_revisions":
            change = WatchChange(stack_revision=row)
            change.stack_revision.ClearField("spec")
            change.stack_revision.ClearField("removed")
            change.stack_revision.ClearField("stored_values")
            return change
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
