"""Stores a stack's backup setting, and keeps the rows that it covers up to date."""

from collections.abc import Iterable, Iterator
from typing import ClassVar

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.findings.catalogue.protection import BACKUP_NEEDS_SPACE, STACK_BACKUP_PLANNED
from swarmpy.core.findings.finding import demoted
from swarmpy.core.model.actions import BindVolume, Decision
from swarmpy.core.model.binds import is_within, stack_of
from swarmpy.core.model.events import node_name
from swarmpy.core.model.volumes import engine_name, is_derived
from swarmpy.core.storage.backups.stack_policy import covers, with_stack_policy
from swarmpy.core.storage.binds.plan import BindPlan
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.model import data_of
from swarmpy.core.storage.policy_changes import keeps_less, reduced_protection
from swarmpy.core.storage.protection import written_paths
from swarmpy.errors import PermissionDenied
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.controllers.base import Controller
from swarmpy.manager.queries.volumes import volume_finder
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
    tx: Transaction, old: Stack, spec: StackSpec, binds: BindPlan | None, now_ms: int
) -> None:
    """Store a deployment's setting, and report what it adds or takes away."""
    view, is_on = tx.view, spec.HasField("backup")
    kept = (row for row in _own_rows(view, spec.name) if row.spec.HasField("backup"))
    if not (is_on or old.HasField("backup") or (old.id not in view.stacks and any(kept))):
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
    """Return the stacks as they are after a transaction."""
    rows = {**tx.view.stacks.by_id(), **{row.id: row for _, row in tx.stacks.written()}}
    return list(rows.values())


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


async def note_disk_space(view: View, broker: StorageBroker, binds: BindPlan) -> None:
    """Say how much room the local copies take, if a deployment turns the stack's backup on."""
    spec, old = binds.spec, next(iter(view.stacks.by("name", binds.spec.name)), Stack())
    if old.HasField("backup") or not spec.HasField("backup"):
        return
    paths, planned = _directories(view, old, binds, spec), Stack(name=spec.name, backup=spec.backup)
    keys = {x for x in paths if not any(is_within(x, other) for other in paths - {x})}
    keys.update(engine_name(row) for row in _own_rows(view, spec.name) if covers(planned, row))
    for one in (x for x in spec.volumes if x.HasField("backup") and not x.backup.command.args):
        row = volume_finder(view)(one.name) or Volume(spec=VolumeSpec(name=one.name))
        if not (row.spec.HasField("backup") or one.HasField("standby")):
            keys.add(engine_name(row))
    for node_id, size_bytes in sorted((await broker.measure(keys)).items()):
        node = node_name(view.nodes.find(node_id), node_id)
        warn(BACKUP_NEEDS_SPACE(spec.name, size_mib=-(-size_bytes >> 20), node=node))


def _own_rows(view: View, stack: str) -> Iterator[Volume]:
    yield from (x for x in _derived_rows(view) if stack in {x.host_path.stack, x.anonymous.stack})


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
        is_due = change.old is None or any(row.HasField("backup") for row in rows)
        return self.keys(self.store.view) if is_due else []

    def decide(self, view: View, key: str, now_ms: int) -> Decision:
        row = view.volumes.find(key)
        if row is None or row.removing or not is_derived(row):
            return Decision()
        changed = with_stack_policy(row, view.stacks)
        if keeps_less(row.spec, changed.spec) and row.backup.snapshot_id:
            changed.backup.keep_lowered_at_ms = now_ms
        return Decision(() if changed == row else (BindVolume(changed, ()),))
