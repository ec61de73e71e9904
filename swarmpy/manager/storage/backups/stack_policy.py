"""Stores a stack's backup setting, and keeps the rows that it covers up to date."""

from __future__ import annotations

from collections.abc import Iterable
from typing import ClassVar

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.catalogue.protection import STACK_BACKUP_PLANNED
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.actions import BindVolume, Decision
from swarmpy.core.model.binds import stack_of
from swarmpy.core.model.volumes import is_derived
from swarmpy.core.storage.backups.stack_policy import with_stack_policy
from swarmpy.core.storage.binds.plan import BindPlan
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.model import data_of
from swarmpy.core.storage.policy_changes import keeps_less, reduced_protection
from swarmpy.core.storage.protection import written_paths
from swarmpy.core.storage.survey import Survey
from swarmpy.errors import PermissionDenied
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.controllers.base import Controller
from swarmpy.pb.objects_pb2 import Stack, Volume
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


def copy_setting(source: Stack | StackSpec, target: Stack | StackSpec) -> None:
    target.ClearField("backup")
    if source.HasField("backup"):
        target.backup.CopyFrom(source.backup)


def record_setting(
    tx: Transaction,
    old: Stack,
    spec: StackSpec,
    binds: BindPlan | None,
    survey: Survey,
    now_ms: int,
) -> None:
    """Store a deployment's setting, and report what it adds or takes away."""
    view, is_on = tx.view, spec.HasField("backup")
    if not (is_on or old.HasField("backup")):
        return
    paths = _directories(view, old, binds or BindPlan(spec), spec) if is_on else set()
    is_new = not old.HasField("backup") or not paths.issubset(old.backup_directories)
    with tx.stacks.edit(old.id) as stack:
        copy_setting(spec, stack)
        stack.backup_directories[:] = sorted(paths)
    stacks = stacks_after(tx)
    for row in _derived_rows(view):
        before, after = with_stack_policy(row, view.stacks), with_stack_policy(row, stacks)
        if risk := reduced_protection(before, after.spec, None, now_ms):
            warn(risk)
    if is_on:
        warn(demoted(STACK_BACKUP_PLANNED(spec.name), unless=is_new))


def stacks_after(tx: Transaction) -> list[Stack]:
    """Return the stacks that have a backup setting after a transaction."""
    rows = {**tx.view.stacks.by_id(), **{row.id: row for _, row in tx.stacks.written()}}
    return [row for row in rows.values() if row.HasField("backup")]


def _directories(view: View, old: Stack, binds: BindPlan, spec: StackSpec) -> set[str]:
    """Return the paths to back up. Raises PermissionDenied if a member names a new one."""
    written, named = written_paths(spec), set(spec.backup.paths)
    found = named | {path for path in written if stack_of(path) == spec.name}
    if caller_may(view, EVERYTHING):  # only the client says that a path is in its checkout
        found |= written & {x.path for x in binds.directories if f"{x.name}/".startswith("./")}
    elif added := named.difference(old.backup.paths):
        raise PermissionDenied(
            f"only a cluster administrator may back up the host path {min(added)}",
            remedy="remove it from x-swarmpy.backup.paths, or ask one to deploy the file",
        )
    # A directory stays covered after the loss of its node, and while no service mounts it.
    mounts = (data for one in workloads_of(spec).values() for data in data_of(one.task))
    dropped = {data.path for data in mounts if data.policy} - written
    earlier = set(old.backup_directories).difference(old.backup.paths, dropped)
    return found | earlier & (written | {row.host_path.path for row in _derived_rows(view)})


def _derived_rows(view: View) -> list[Volume]:
    rows = (*view.volumes.by("kind", "host_path"), *view.volumes.by("kind", "anonymous"))
    return [row for row in rows if not row.removing]


class StackBackupController(Controller):
    """One key per id of a host path or an anonymous volume."""

    tables: ClassVar[tuple[str, ...]] = ("volumes", "stacks")

    def keys(self, view: View) -> Iterable[str]:
        return [row.id for row in _derived_rows(view)]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        rows = [row for row in (change.old, change.new) if row is not None]
        if change.table == "volumes":
            return [change.id] if is_derived(rows[-1]) else []
        return self.keys(self.store.view) if any(row.HasField("backup") for row in rows) else []

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        row = view.volumes.find(key)
        if row is None or row.removing or not is_derived(row):
            return Decision()
        changed = with_stack_policy(row, view.stacks)
        if keeps_less(row.spec, changed.spec) and row.backup.snapshot_id:
            changed.backup.keep_lowered_at_ms = now_ms
        return Decision(() if changed == row else (BindVolume(changed, ()),))
