"""Stores a stack's backup setting, and keeps the rows that it covers up to date."""

from collections.abc import Iterable, Iterator
from typing import ClassVar

from swarmpy.core.cluster.free_disk import has_room_for_copy
from swarmpy.core.findings.catalogue.protection import (
    BACKUP_DOES_NOT_FIT,
    BACKUP_NEEDS_SPACE,
    BACKUP_READ_BY_MEMBERS,
    STACK_BACKUP_PLANNED,
)
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.actions import BindVolume, Decision
from swarmpy.core.model.binds import is_within, stack_of
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.volumes import engine_name, is_derived
from swarmpy.core.storage.backups.stack_policy import covers, has_own_policy, with_stack_policy
from swarmpy.core.storage.binds.plan import BindPlan
from swarmpy.core.storage.policy_changes import keeps_less, reduced_protection
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.backups.coverage import check_excluded, covered_keys
from swarmpy.pb.objects_pb2 import Stack, Volume
from swarmpy.pb.specs_pb2 import StackSpec, VolumeSpec
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


def copy_setting(source: Stack | StackSpec, target: Stack | StackSpec) -> None:
    target.ClearField("backup")
    if source.HasField("backup"):
        target.backup.CopyFrom(source.backup)


def record_setting(
    tx: Transaction, old: Stack, binds: BindPlan, now_ms: int, *, may_add: bool
) -> None:
    """Store a deployment's setting, and report what it adds or takes away."""
    view, spec = tx.view, binds.spec
    is_on = spec.HasField("backup")
    kept = (row for row in _own_rows(view, spec.name) if row.spec.HasField("backup"))
    if not (is_on or old.HasField("backup") or (old.id not in view.stacks and any(kept))):
        return
    paths = covered_keys(view, old, binds, may_add=may_add) if is_on else set()
    is_new = not old.HasField("backup") or not paths.issubset(old.backup_directories)
    with tx.stacks.edit(old.id) as stack:
        copy_setting(spec, stack)
        stack.backup_directories[:] = sorted(paths)
    stacks = stacks_after(tx)
    for row in _undeclared_rows(view):
        before, after = with_stack_policy(row, view.stacks), with_stack_policy(row, stacks)
        if risk := reduced_protection(before, after.spec, None, now_ms):
            warn(risk)
    if is_on:
        warn(demoted(STACK_BACKUP_PLANNED(spec.name), unless=is_new))


def stacks_after(tx: Transaction) -> list[Stack]:
    """Return the stacks as they are after a transaction."""
    rows = {**tx.view.stacks.by_id(), **{row.id: row for _, row in tx.stacks.written()}}
    return list(rows.values())


async def check_new_coverage(view: View, broker: StorageBroker, binds: BindPlan) -> None:
    """Say how much room the local copies of newly covered data take, and who can then read them.

    Raises:
        InvalidInput, PermissionDenied: the setting is wrong, or needs an administrator.
    """
    spec = binds.spec
    if not spec.HasField("backup"):
        return
    check_excluded(binds)
    old = next(iter(view.stacks.by("name", spec.name)), Stack(name=spec.name))
    added = covered_keys(view, old, binds).difference(old.backup_directories)
    added = {x for x in added if not any(is_within(x, other) for other in added - {x})}
    keys = added if old.HasField("backup") else added | _volumes_to_cover(view, spec)
    sizes = await broker.measure(keys)
    nodes = [view.nodes.get(node_id) for node_id in sorted(sizes)]
    disks = await broker.engine_disks(nodes) if nodes else {}
    for node in nodes:
        size_bytes, disk = sizes[node.id], disks.get(node.id)
        facts = {"size_mib": -(-size_bytes >> 20), "node": node_display_name(node)}
        if disk is None or has_room_for_copy(size_bytes, disk.free_bytes, disk.total_bytes):
            warn(BACKUP_NEEDS_SPACE(spec.name, **facts))
        else:
            warn(BACKUP_DOES_NOT_FIT(spec.name, **facts, names=", ".join(sorted(keys))))
    paths = {key for key in added if key.startswith("/") and stack_of(key) != spec.name}
    has_members = bool(old.id and view.role_bindings.by("stack_id", old.id))
    for path in sorted(paths.difference(spec.backup.paths)) if has_members else ():
        warn(BACKUP_READ_BY_MEMBERS(path, stack=spec.name))


def _volumes_to_cover(view: View, spec: StackSpec) -> set[str]:
    """Return the engine names of a stack's own volumes that get a local copy with its setting."""
    planned = Stack(name=spec.name, backup=spec.backup)
    keys = {engine_name(row) for row in _own_rows(view, spec.name) if covers(planned, row)}
    for one in (x for x in spec.volumes if x.HasField("backup") and not x.backup.command.args):
        row = volume_finder(view)(one.name) or Volume(spec=VolumeSpec(name=one.name))
        if not (row.spec.HasField("backup") or one.HasField("standby")):
            keys.add(engine_name(row))
    return keys


def _own_rows(view: View, stack: str) -> Iterator[Volume]:
    for row in _undeclared_rows(view):
        if stack in {row.host_path.stack, row.anonymous.stack, row.backup_stack}:
            yield row


def _undeclared_rows(view: View) -> list[Volume]:
    return [row for row in view.volumes if _is_undeclared(view, row)]


def _is_undeclared(view: View, row: Volume) -> bool:
    """Return whether a stack's setting could apply to a row."""
    return not row.removing and (is_derived(row) or not has_own_policy(row, view.stacks))


class StackBackupController(Controller):
    """One key per id of a host path, an anonymous volume or an external volume."""

    tables: ClassVar[tuple[str, ...]] = ("volumes", "stacks")

    def keys(self, view: View) -> Iterable[str]:
        return [row.id for row in _undeclared_rows(view)]

    def affected_keys(self, change: RowChange) -> Iterable[str]:
        rows = [row for row in (change.old, change.new) if row is not None]
        if change.table == "volumes":
            return [change.id] if _is_undeclared(self.store.view, rows[-1]) else []
        is_due = change.old is None or any(row.HasField("backup") for row in rows)
        return self.keys(self.store.view) if is_due else []

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        row = view.volumes.find(key)
        if row is None or not _is_undeclared(view, row):
            return Decision()
        changed = with_stack_policy(row, view.stacks)
        if keeps_less(row.spec, changed.spec) and row.backup.snapshot_id:
            changed.backup.keep_lowered_at_ms = now_ms
        return Decision(() if changed == row else (BindVolume(changed, ()),))
