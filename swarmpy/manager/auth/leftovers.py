"""Keeps the data that a namespace leaves behind from the members of a later one of its name.

    stack rm ────────── the next namespace of that name has the same id, and so the same data
    delete namespace ── the next one has a new id
    its first member ── what it has not used until then is set aside, until it is handed over

A namespace without members is used only by accounts that may read every namespace. Its
deployments therefore take over what they find under its name.

Data is set aside in the store alone, so that no node has to be available. The rows get another
name and the namespace `earlier_namespace`, and the new namespace gets another project directory.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

from swarmpy.core.findings.catalogue import admission
from swarmpy.core.model.binds import bind_mounts, project_root, root_of
from swarmpy.core.model.service import NO_STACK
from swarmpy.core.model.volumes import data_kind, engine_name
from swarmpy.core.storage.binds.directories import recorded
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.manager.auth.namespaces import Namespaces, earlier_namespace
from swarmpy.manager.storage.users import workloads_mounting
from swarmpy.pb.objects_pb2 import Stack, Volume
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

FORMER_STACKS_MAX: Final = 500
"""The data of a namespace that is dropped from that list counts as an earlier namespace's."""
_ID_LENGTH: Final = 6
_SUFFIX: Final = re.compile(rf"-earlier-\w{{1,{_ID_LENGTH}}}$")


def original_name(name: str) -> str:
    """Return the name that a volume or a workload had before its data was set aside."""
    return _SUFFIX.sub("", name)


def has_members(view: View, stack: Stack) -> bool:
    return bool(view.role_bindings.by("stack_id", stack.id))


def volumes_in(view: View, namespace: str) -> list[Volume]:
    """Return the rows of a namespace's volumes and host paths."""
    namespaces = Namespaces(view)
    return [row for row in view.volumes if namespaces.of_object(row) == namespace]


def data_names(view: View, namespace: str) -> list[str]:
    """Return the volumes and the directories that a namespace has on the nodes."""
    rows = (row for row in volumes_in(view, namespace) if not row.removing)
    paths = {one.path for one in recorded(view.nodes, namespace)}
    return sorted(paths.union(row.host_path.path or row.spec.name for row in rows))


def record_removal(tx: Transaction, stack: Stack, *, is_deleted: bool = False) -> None:
    """Record what the next namespace of this name has to know, if this one leaves anything."""
    view, volumes = tx.view, volumes_in(tx.view, stack.name)
    statuses = (stack.backup_status, *(row.backup for row in volumes))
    had_backups = stack.had_backups or any(status.snapshot_id for status in statuses)
    with tx.stacks.edit(stack.id) as edited:
        edited.had_backups = had_backups
    if not edited.removing:
        return
    former = Stack(name=stack.name, directory_suffix=stack.directory_suffix)
    if not is_deleted and (had_backups or volumes or recorded(view.nodes, stack.name)):
        former.id, former.times_emptied = stack.id, stack.times_emptied + 1
        former.first_created_at_ms = stack.first_created_at_ms or stack.created_at_ms
        former.had_backups, former.has_earlier_data = had_backups, stack.has_earlier_data
    _set_former(tx, stack.name, [former] if former.id or former.directory_suffix else [])


def create_stack(tx: Transaction, row: Stack) -> Stack:
    """Create a namespace, which continues a removed one of its name."""
    for former in tx.view.cluster.former_stacks:
        if former.name == row.name:
            row.MergeFrom(former)
            _set_former(tx, row.name, [])
    return tx.stacks.create(row)


def _set_former(tx: Transaction, name: str, rows: list[Stack]) -> None:
    cluster = tx.view.cluster
    if not rows and all(row.name != name for row in cluster.former_stacks):
        return
    with tx.clusters.edit(cluster.id) as edited:
        kept = [row for row in edited.former_stacks if row.name != name]
        del edited.former_stacks[:]
        edited.former_stacks.extend([*kept, *rows][-FORMER_STACKS_MAX:])


def admit_first_members(tx: Transaction) -> None:
    """Separate each namespace that gets its first role binding from the earlier ones."""
    stack_ids = {row.stack_id for old, row in tx.role_bindings.written() if old is None}
    for stack in filter(None, map(tx.stacks.find, sorted(stack_ids))):
        # The namespace `default` also has the objects that are outside any stack.
        if not (has_members(tx.view, stack) or stack.has_earlier_data or stack.name == NO_STACK):
            _set_aside(tx, stack)


def _set_aside(tx: Transaction, stack: Stack) -> None:
    view, name = tx.view, stack.name
    earlier, suffix = earlier_namespace(name), f"-earlier-{stack.id[:_ID_LENGTH]}"
    in_use = set(_bind_sources(view, stack))
    owns_paths = bool(stack.times_emptied) or any(root_of(x) == project_root(stack) for x in in_use)
    paths = set() if owns_paths else {one.path for one in recorded(view.nodes, name)} - in_use
    names = set[str]()
    for row in (*volumes_in(view, name), *volumes_in(view, earlier)):
        is_own = owns_paths if data_kind(row).is_host_path else row.stack_id == stack.id
        is_aside = earlier in {row.origin_stack, row.host_path.stack}
        if is_own or is_aside or row.removing or workloads_mounting(view, row):
            continue
        with tx.volumes.edit(row.id) as edited:
            _mark(edited, earlier, suffix)
        (paths if data_kind(row).is_host_path else names).add(row.host_path.path or row.spec.name)
    rename_records(tx, paths, name, earlier)
    if any(map(root_of, paths)):
        with tx.stacks.edit(stack.id) as separated:
            separated.directory_suffix = stack.id
    if withheld := sorted(names | paths):
        warn(admission.EARLIER_DATA_SET_ASIDE(name, data_text=", ".join(withheld)))
    if stack.times_emptied and not _has_workloads(view, stack):
        left = [one for one in data_names(view, name) if one not in withheld]
        if shown := [*left, *(["its backups"] if stack.had_backups else [])]:
            command = f"swarmpy delete namespace {name}"
            if stack.id not in view.stacks:
                command = f"swarmpy kubectl create namespace {name} && {command}"
            text = ", ".join(shown)
            warn(admission.LEFTOVERS_GET_MEMBER(name, data_text=text, command_text=command))


def _mark(volume: Volume, earlier: str, suffix: str) -> None:
    kind = data_kind(volume)
    if kind.is_host_path:
        volume.host_path.stack = earlier
        return
    volume.origin_stack = earlier
    if kind.is_anonymous:
        volume.anonymous.stack = earlier
        volume.anonymous.workload += suffix
        return
    volume.engine_name, volume.implicit = engine_name(volume), False
    volume.spec.name += suffix
    if volume.made_like:
        volume.made_like += suffix


def rename_records(tx: Transaction, paths: Iterable[str], old: str, new: str) -> None:
    """Move the nodes' records of these directories to another namespace."""
    moved = {(old, path) for path in paths}
    for node in tx.view.nodes:
        if any((one.stack, one.path) in moved for one in node.bind_directories):
            with tx.nodes.edit(node.id) as edited:
                for one in edited.bind_directories:
                    one.stack = new if (one.stack, one.path) in moved else one.stack


def _has_workloads(view: View, stack: Stack) -> bool:
    return bool(view.services.by("stack_id", stack.id) or view.cron_jobs.by("stack_id", stack.id))


def _bind_sources(view: View, stack: Stack) -> Iterator[str]:
    """Yield the host paths that a stack's workloads mount, or did in one of its revisions."""
    specs = [row.spec for row in view.services.by("stack_id", stack.id)]
    specs += (row.spec.job for row in view.cron_jobs.by("stack_id", stack.id))
    for revision in view.stack_revisions.by("stack_id", stack.id):
        specs += workloads_of(revision.spec).values()
    return (mount.source for spec in specs for mount in bind_mounts(spec.task))
