"""What a command does with the data that manager/auth/leftovers.py has set aside."""

from collections.abc import Iterator

from swarmpy.core.findings.catalogue import admission
from swarmpy.core.model.binds import SUFFIX_SEPARATOR, project_root, root_of
from swarmpy.core.model.volumes import data_kind, is_derived
from swarmpy.core.storage.binds.directories import recorded
from swarmpy.core.storage.binds.plan import BindPlan
from swarmpy.errors import StateConflict
from swarmpy.manager.auth.leftovers import (
    data_names,
    has_members,
    original_name,
    rename_records,
    volumes_in,
)
from swarmpy.manager.auth.namespaces import Namespaces, earlier_namespace
from swarmpy.pb.control_pb2 import HandOverDataResponse
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import Stack, Volume
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def withheld_data(tx: Transaction, stack: Stack, binds: BindPlan | None) -> Iterator[Finding]:
    """Yield a risk for what a deployment starts empty, although an earlier namespace had it.

    Raises:
        StateConflict: it would give the members such a volume, which could not be set aside.
    """
    view, earlier = tx.view, earlier_namespace(stack.name)
    namespaces = Namespaces(view)
    for old, row in tx.volumes.written():
        is_adopted = old is not None and old.stack_id != row.stack_id
        if is_adopted and namespaces.of_object(old) == earlier and has_members(view, stack):
            raise StateConflict(
                f"volume {row.spec.name!r} belongs to an earlier namespace named {stack.name}",
                remedy="rename it in the file, or let a cluster administrator give this "
                f"namespace's members that data: swarmpy stack hand-over {stack.name}",
            )
    tables = (tx.volumes, tx.services, tx.cron_jobs)
    new = {row.spec.name for table in tables for old, row in table.written() if old is None}
    if binds is not None:
        known = {one.name for one in recorded(view.nodes, stack.name)}
        new |= {one.name for one in binds.directories} - known
    if not new:
        return
    left = {one.name for one in recorded(view.nodes, earlier)}
    for row in view.volumes.by("origin_stack", earlier):
        if not (row.removing or row.anonymous.empty):
            left.add(original_name(row.anonymous.workload or row.spec.name))
    for name in sorted(new & left):
        yield admission.EARLIER_DATA_WITHHELD(name, stack=stack.name)


def hand_over(tx: Transaction, stack: Stack) -> HandOverDataResponse:
    """Give a namespace the data of its name. What it has of its own stays in use."""
    view, response = tx.view, HandOverDataResponse()
    rows = [row for row in volumes_in(view, earlier_namespace(stack.name)) if not row.removing]
    taken = {row.anonymous.workload or row.spec.name for row in view.volumes}
    for row in sorted(rows, key=lambda row: -row.created_at_ms):
        if not data_kind(row).is_host_path:
            with tx.volumes.edit(row.id) as edited:
                _give_volume(edited, stack, taken)
            response.volumes.append(edited.spec.name)
    response.directories.extend(_give_directories(tx, stack, rows))
    with tx.stacks.edit(stack.id) as owner:
        owner.has_earlier_data = True
    return response


def _give_volume(volume: Volume, stack: Stack, taken: set[str]) -> None:
    """Move a volume to a namespace, under its original name unless that is among `taken`."""
    volume.stack_id, volume.origin_stack = stack.id, ""
    name = volume.anonymous.workload or volume.spec.name
    original = original_name(name)
    if original != name and original in taken:
        warn(admission.EARLIER_VOLUME_UNUSED(volume.spec.name, name=original))
    elif is_derived(volume):
        volume.anonymous.stack, volume.anonymous.workload = stack.name, original
    else:
        volume.spec.name, volume.made_like = original, original_name(volume.made_like)
        taken.add(original)


def _give_directories(tx: Transaction, stack: Stack, rows: list[Volume]) -> list[str]:
    """Return the paths that it gets. A namespace can have only one project directory."""
    view, earlier = tx.view, earlier_namespace(stack.name)
    paths = {one.path for one in recorded(view.nodes, earlier)}
    paths |= {row.host_path.path for row in rows} - {""}
    root = project_root(stack) if _uses_own_directory(view, stack) else _newest_root(paths, rows)
    given = {path for path in paths if root_of(path) in {"", root}}
    if unused := sorted(paths - given):
        warn(admission.DIRECTORY_NOT_HANDED_OVER(*unused, root=root))
    rename_records(tx, given, earlier, stack.name)
    for row in rows:
        if row.host_path.path in given:
            with tx.volumes.edit(row.id) as edited:
                edited.host_path.stack = stack.name
    if root:
        with tx.stacks.edit(stack.id) as owner:
            owner.directory_suffix = root.partition(SUFFIX_SEPARATOR)[2]
    return sorted(given)


def _uses_own_directory(view: View, stack: Stack) -> bool:
    return any(root_of(name) == project_root(stack) for name in data_names(view, stack.name))


def _newest_root(paths: set[str], rows: list[Volume]) -> str:
    """Return the project directory of the last of the earlier namespaces, or ""."""
    created_at_ms = {row.host_path.path: row.created_at_ms for row in rows}
    inside = sorted(filter(root_of, paths))
    return root_of(max(inside, key=lambda path: created_at_ms.get(path, 0), default=""))
