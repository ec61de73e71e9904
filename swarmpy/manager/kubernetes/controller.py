"""The leader's task that keeps native objects in step with the stored Kubernetes objects.

It applies derivations that have changed because of another object, finishes deletions, deletes
objects whose owners, namespace or definition are gone, and migrates what ApplyObjects created.
Each object has its own transaction, so one that fails never holds up another.
"""

import asyncio
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from functools import partial
from typing import Final

import structlog

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, display_name
from swarmpy.errors import (
    Conflict,
    InvalidInput,
    PermissionDenied,
    StorageFull,
    SwarmPyError,
    Unavailable,
)
from swarmpy.manager.auth.admission import admit
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.base import wait_for_either
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.manager.kubernetes.apply import (
    NativeChanges,
    has_finalizers,
    needs_apply,
    set_waiting,
    unprotected_routes,
)
from swarmpy.manager.kubernetes.authors import MIGRATED
from swarmpy.manager.kubernetes.derived import (
    KIND_OF_TABLE,
    TABLE_OF_KIND,
    Part,
    has_lost_main_part,
    owners_of,
)
from swarmpy.manager.kubernetes.interface import Derivation, KubernetesBackend, ObjectSet
from swarmpy.manager.kubernetes.migration import migrate
from swarmpy.manager.kubernetes.permissions import (
    acting_as,
    derivation_permissions,
    rights_of_author,
)
from swarmpy.manager.kubernetes.volumes import affected_by_volume, write_volume_changes
from swarmpy.pb.objects_pb2 import KubernetesAuthor, KubernetesObject
from swarmpy.rpc.call_warnings import handled_by
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange, Watch

log = structlog.get_logger()

BATCH_DELAY_S: Final = 0.02
"""Commits within this window are handled in one pass."""
RETRY_S: Final = 3.0
"""Interval between attempts for objects that wait for something that is not watched."""
SELF_CONTAINED: Final = frozenset({"ConfigMap", "Secret", "Lease", "Event"})
"""Kinds whose derivation depends on no other object. They can be many, and large."""
POLICIES: Final = frozenset({"HorizontalPodAutoscaler", "PodDisruptionBudget"})
"""Kinds that also apply to services from stack files."""
TRANSIENT: Final = (Conflict, Unavailable, StorageFull)
OWNER_TABLES: Final = (TABLE, "tasks", "nodes", *TABLE_OF_KIND.values())


class KubernetesController:
    def __init__(self, ctx: ManagerContext, backend: KubernetesBackend) -> None:
        self._ctx = ctx
        self._backend = backend
        self._due: dict[str, None] = {}
        """Row ids."""
        self._to_migrate: set[str] = set()
        """Namespaces; "" is the cluster scope."""
        self._retry_at_s = 0.0

    async def run(self) -> None:
        """Reconcile until cancelled."""
        ctx = self._ctx
        with ctx.store.watching((TABLE, *TABLE_OF_KIND.values())) as watch, handled_by(_ignore):
            while True:
                await self._wait(watch)
                self._collect(watch)
                for namespace in sorted(self._to_migrate):
                    await self._migrate(namespace)
                due, self._due = self._due, {}
                for row_id in due:
                    try:
                        await self.reconcile(row_id)
                    except TRANSIENT:
                        self._due[row_id] = None
                    await asyncio.sleep(0)

    async def _wait(self, watch: Watch) -> None:
        rows = self._ctx.store.view.kubernetes_objects
        if self._due or self._to_migrate or rows.by("waiting", "yes"):
            await wait_for_either(watch.ready(), self._ctx.clock.sleep(RETRY_S))
        else:
            await watch.ready()
        await self._ctx.clock.sleep(BATCH_DELAY_S)

    def _collect(self, watch: Watch) -> None:
        view = self._ctx.store.view
        rows = view.kubernetes_objects
        for commit in watch.take():
            if commit.resync:
                self._add(rows)
                self._to_migrate.update(["", *(stack.name for stack in view.stacks)])
            for table in commit.by_table.keys() & KIND_OF_TABLE.keys():
                self._note_migrations(view, commit.by_table[table])
            for change in commit.changes if rows else ():  # otherwise nothing can be due
                if change.table == TABLE:
                    self._add(self._affected_by_object(view, change))
                else:
                    self._add(self._affected_by_native(view, change))
                if change.new is None:
                    self._add(rows.by("owner_id", change.id))
        if self._ctx.clock.monotonic() >= self._retry_at_s:
            self._add(rows.by("waiting", "yes"))
            self._retry_at_s = self._ctx.clock.monotonic() + RETRY_S

    def _add(self, rows: Iterable[KubernetesObject]) -> None:
        self._due.update(dict.fromkeys(row.id for row in rows))

    def _affected_by_object(self, view: View, change: RowChange) -> Iterator[KubernetesObject]:
        old, new = change.old, change.new
        if old and new and (old.json, old.deleted_at_ms) == (new.json, new.deleted_at_ms):
            return
        for row in filter(None, (old, new)):
            yield row
            yield from self._backend.dependents(row, ObjectSet(view))
        if new is None or new.tombstone:
            yield from view.kubernetes_objects.by("owner_id", change.id)
            if old.kind == "CustomResourceDefinition":
                group = old.name.partition(".")[2]
                yield from (row for row in view.kubernetes_objects if row.group == group)

    def _affected_by_native(self, view: View, change: RowChange) -> Iterator[KubernetesObject]:
        old, new, rows = change.old, change.new, view.kubernetes_objects
        native = new or old
        is_removed = new is None or getattr(new, "removing", False)
        if change.table == "stacks":
            if is_removed:
                yield from rows.by("namespace", native.name)
                yield from owners_of(view, Part("stack", native.name))
            return
        if change.table == "volumes":
            yield from affected_by_volume(view, old, new)
        if old and not is_removed and old.spec == new.spec:
            return
        owners = owners_of(view, Part(KIND_OF_TABLE[change.table], name_of(native)))
        yield from owners
        namespace = _namespace_of(view, native.stack_id)
        yield from (row for row in rows.by("waiting", "yes") if row.namespace == namespace)
        if not owners and change.table == "services":
            yield from (row for row in rows.by("namespace", namespace) if row.kind in POLICIES)

    def _note_migrations(self, view: View, changes: Iterable[RowChange]) -> None:
        """Note the namespace of each new or changed native object that no stored object owns."""
        noted: set[str] = set()
        for table, _, old, new in changes:
            if new is None or new.stack_id in noted or getattr(new, "removing", False):
                continue
            if (
                (old is None or old.spec != new.spec)
                and (table != "services" or self._backend.is_from_manifest(new))
                and not owners_of(view, Part(KIND_OF_TABLE[table], name_of(new)))
            ):
                noted.add(new.stack_id)
                self._to_migrate.add(_namespace_of(view, new.stack_id))

    async def _migrate(self, namespace: str) -> None:
        decide = partial(migrate, self._ctx, self._backend, namespace)
        try:
            has_work = any(self._backend.unmigrated(self._ctx.store.view, namespace))
            while has_work:  # a transaction is much more expensive than this check
                has_work = await self._ctx.write(decide) > 0
        except TRANSIENT:
            return
        except Exception:  # the objects keep running and are still shown; only the rows are missing
            log.exception("kubernetes_migration_failed", namespace=namespace)
        self._to_migrate.discard(namespace)
        await asyncio.sleep(0)

    async def reconcile(self, row_id: str) -> None:
        view = self._ctx.store.view
        row = view.kubernetes_objects.find(row_id)
        if row is None:
            return
        try:
            if self._is_deleted(view, row):
                await self._ctx.write(partial(self._if_unchanged, row, self._delete))
            elif row.kind not in SELF_CONTAINED or not _is_current(row):
                await self._derive(row)
        except TRANSIENT:
            raise
        except SwarmPyError as error:
            await self._report(row, _failure_text(row, error), "FailedCreate")
        except Exception as error:  # a bug for one object must not stop the leader
            if row.waiting != (text := f"internal error: {type(error).__name__}"):
                log.exception("kubernetes_derivation_failed", object=display_name(row))
                await self._report(row, text, "FailedCreate")

    def _if_unchanged(
        self,
        row: KubernetesObject,
        decide: Callable[[Transaction, KubernetesObject], None],
        tx: Transaction,
    ) -> None:
        stored = tx.view.kubernetes_objects.find(row.id)
        if stored is not None and stored.version == row.version:
            with tx.kubernetes_objects.edit(row.id) as edited:
                decide(tx, edited)
        else:
            self._add([row])

    def _is_deleted(self, view: View, row: KubernetesObject) -> bool:
        if row.tombstone or _has_lost_namespace(view, row) or has_lost_main_part(view, row):
            return True
        if row.deleted_at_ms:
            return not has_finalizers(row)
        if (
            row.kind == "PersistentVolume"
            and self._backend.derive(row, ObjectSet(view)).volumes.is_reclaimed
        ):
            return True
        return _has_lost_owners(view, row) or self._has_lost_definition(view, row)

    def _has_lost_definition(self, view: View, row: KubernetesObject) -> bool:
        with suppress(InvalidInput):
            self._backend.resource_of(row.group, row.kind, ObjectSet(view))
            return False
        return True

    def _delete(self, tx: Transaction, row: KubernetesObject) -> None:
        if not self._is_deleted(tx.view, row):
            return
        if _has_lost_namespace(tx.view, row):  # its deletion has dealt with the volumes
            tx.kubernetes_objects.delete(row.id)
        elif (
            has_finalizers(row)
            and not has_lost_main_part(tx.view, row)
            and not self._has_lost_definition(tx.view, row)
        ):
            row.deleted_at_ms = self._ctx.now_ms
        else:
            native = NativeChanges(StackChanges(self._ctx, tx))
            native.delete(row)
            native.write()

    async def _derive(self, row: KubernetesObject) -> None:
        view = self._ctx.store.view
        derivation = self._backend.derive(row, ObjectSet(view))
        is_reported = row.waiting == derivation.waiting and (row.waiting or _is_current(row))
        if is_reported and not derivation.volumes and not needs_apply(view, row, derivation):
            return
        with acting_as(_least_privileged(view, row), derivation.request):
            await self._ctx.write(partial(self._if_unchanged, row, self._apply))

    def _apply(self, tx: Transaction, row: KubernetesObject) -> None:
        """Derive again, inside the transaction, and admit the result for each author."""
        if self._is_deleted(tx.view, row):
            return
        derivation = self._backend.derive(row, ObjectSet(tx.view))
        if needs_apply(tx.view, row, derivation):
            for author in row.authors:
                if rights := rights_of_author(tx.view, author):
                    rights.require(derivation_permissions(tx.view, row, derivation))
            for author in row.authors if len(row.authors) > 1 else ():
                copy = KubernetesObject.FromString(row.SerializeToString())
                with acting_as(author, derivation.request):
                    admit(Transaction(tx.view), partial(self._write_native, copy, derivation))
            self._write_native(row, derivation, tx)
        else:
            write_volume_changes(tx, row, derivation.volumes, self._ctx.ids)
            if derivation.request is not None or not derivation.waiting:
                row.observed_generation = row.generation
        set_waiting(self._ctx, tx, row, derivation.waiting, derivation.reason)

    def _write_native(self, row: KubernetesObject, derivation: Derivation, tx: Transaction) -> None:
        native = NativeChanges(StackChanges(self._ctx, tx))
        native.change_volumes(row, derivation.volumes)
        native.derive(row, derivation)
        native.write()

    async def _report(self, row: KubernetesObject, message: str, reason: str) -> None:
        """Record a failure. Routes that lack a restriction because of it respond with 503."""
        view, route_ids = self._ctx.store.view, []
        if row.kind == "Ingress":
            with suppress(Exception):  # this may be the failure that is reported
                route_ids = unprotected_routes(
                    view, row, self._backend.derive(row, ObjectSet(view))
                )

        def decide(tx: Transaction, edited: KubernetesObject) -> None:
            set_waiting(self._ctx, tx, edited, message, reason)
            for route_id in filter(tx.routes.find, route_ids):
                edited.derived_hash = ""
                with tx.routes.edit(route_id) as route:
                    route.spec.ClearField("backends")

        if row.waiting != message or route_ids:
            await self._ctx.write(partial(self._if_unchanged, row, decide))


def _ignore(_warning: str) -> None:
    """Warnings are for the client that writes an object, and there is none here."""


def _namespace_of(view: View, stack_id: str) -> str:
    stack = view.stacks.find(stack_id)
    return "" if stack is None else stack.name


def _is_current(row: KubernetesObject) -> bool:
    return row.observed_generation == row.generation and not row.waiting


def _least_privileged(view: View, row: KubernetesObject) -> KubernetesAuthor:
    """Return an author that is subject to the default Pod Security Standard, if there is one."""

    def is_administrator(author: KubernetesAuthor) -> bool:
        rights = rights_of_author(view, author)
        return rights is None or rights.allows(EVERYTHING)

    return min(row.authors, key=is_administrator)


def _failure_text(row: KubernetesObject, error: SwarmPyError) -> str:
    if isinstance(error, PermissionDenied):
        if list(row.authors) == [MIGRATED]:
            return f"{error.message} (it was migrated; apply its manifest again)"
        users = ", ".join(author.user for author in row.authors if author.user)
        if users:
            return (
                f"{error.message} (it is applied with the permissions of {users}; "
                "to use your own, delete it and create it again)"
            )
    return error.message


def _has_lost_namespace(view: View, row: KubernetesObject) -> bool:
    stacks = view.stacks.by("name", row.namespace)
    return bool(row.namespace) and all(stack.removing for stack in stacks)


def _has_lost_owners(view: View, row: KubernetesObject) -> bool:
    """Return whether an object has owners and none of them exists. Owners may be computed views."""

    def exists(uid: str) -> bool:
        row_id = uid.partition("-")[0]  # a ReplicaSet's uid starts with its service's id
        owners = (view.table(table).find(one) for table in OWNER_TABLES for one in {uid, row_id})
        return any(owner and not getattr(owner, "tombstone", False) for owner in owners)

    return bool(row.owner_ids) and not any(map(exists, row.owner_ids))
