"""Finds a stack's data, and gives each piece the name that it has in the file."""

import posixpath
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

from swarmpy.core.model.binds import is_within, root_of, stack_of
from swarmpy.core.model.volumes import bound_path, data_kind, is_dispensable, path_key
from swarmpy.core.storage.model import data_of
from swarmpy.core.storage.restore_points.decisions import outside_reason
from swarmpy.manager.auth.namespaces import Namespaces
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.users import as_service, is_workload, workloads_mounting
from swarmpy.pb.objects_pb2 import VOLUME_BINDING_DISPOSABLE, Stack, Volume
from swarmpy.store.view import View


@dataclass(slots=True)
class StackData:
    """A stack's data that is not disposable, by `RestorePointMember.key`."""

    volumes: dict[str, Volume] = field(default_factory=dict)
    """All that belong to the stack, whether its setting covers them or not."""
    members: dict[str, Volume] = field(default_factory=dict)
    unused: dict[str, Volume] = field(default_factory=dict)
    """Volumes that become members when they have data."""
    outside: dict[str, str] = field(default_factory=dict)
    """Why a restore point lacks data that the stack writes to."""


def stack_data(view: View, stack: Stack, hold_id: str = "") -> StackData:
    """With the `hold_id` of the stack's restore, the members are those of its undo point.

    They include the volumes that it holds, whatever their settings, and none that it cannot save.
    """
    data = StackData()
    own = {row.id: row for row in view.volumes if _is_data(row) and _owner(view, row) == stack.name}
    written = list(_written(view, stack))
    written_ids = {row.id for _, row in written if row is not None}
    for key, row in _by_key(view, stack, list(own.values())):
        data.volumes[key] = row
        is_held = bool(hold_id) and row.hold.owner_id == hold_id
        if hold_id and row.id in stack.restore.unsaved_ids:
            data.outside[key] = "it cannot be saved"
        elif not is_held and (reason := outside_reason(stack, row)):
            kind = data_kind(row)
            is_of_replica = kind.is_anonymous or kind.is_per_slot
            if row.id in written_ids or (is_of_replica and workloads_mounting(view, row)):
                data.outside[key] = reason
        elif _has_data(row):
            data.members[key] = row
        else:
            data.unused[key] = row
    for source, found in written:
        if found is None:
            data.outside[source] = "it is not backed up"
        elif found.id not in own and _is_data(found):
            data.outside[source] = "it is excluded, shared, or also written by another stack"
    return data


def stack_of_member(view: View, row: Volume) -> Stack | None:
    """Return the stack whose sets include a volume."""
    stack = Namespaces(view).named(_owner(view, row))
    if stack is None or stack.removing or outside_reason(stack, row):
        return None
    return stack if _is_data(row) and _has_data(row) else None


def _owner(view: View, row: Volume) -> str:
    return row.anonymous.stack or row.backup_stack or Namespaces(view).of_object(row)


def _is_data(row: Volume) -> bool:
    if row.removing or row.anonymous.superseded or data_kind(row).is_template:
        return False
    if bound_path(row.spec) and not data_kind(row).is_host_path:
        return False  # the row of that path stands for it
    return row.binding != VOLUME_BINDING_DISPOSABLE and not row.anonymous.disposable


def _has_data(row: Volume) -> bool:
    return bool(row.node_ids) and not is_dispensable(row)


def _written(view: View, stack: Stack) -> Iterator[tuple[str, Volume | None]]:
    """Yield the named volumes and host paths that a stack writes to, each with its row."""
    find = volume_finder(view)
    services = filter(is_workload, view.services.by("stack_id", stack.id))
    cron_jobs = map(as_service, view.cron_jobs.by("stack_id", stack.id))
    for workload in (*services, *cron_jobs):
        for data in data_of(workload.spec.task, find):
            if not (data.is_written and data.key):
                continue
            source = data.mount.source
            row = find(path_key(workload.spec.name, source) if data.path else source)
            if row is not None and data.path and not is_within(data.path, row.host_path.path):
                row = None  # the row is that of a subdirectory
            yield data.key, row


def _by_key(view: View, stack: Stack, rows: list[Volume]) -> list[tuple[str, Volume]]:
    """Sort the rows by key. Those that would share one, as in global mode, use their own names."""
    keys = [_key(view, stack.name, row) for row in rows]
    counts = Counter(keys)
    unique = {
        key if counts[key] == 1 else row.spec.name: row for key, row in zip(keys, rows, strict=True)
    }
    return sorted(unique.items())


def _key(view: View, stack: str, row: Volume) -> str:
    prefix = f"{stack}_"
    if data_kind(row).is_host_path:
        return _path_key(view, stack, row.host_path.path)
    if data_kind(row).is_anonymous:
        anonymous = row.anonymous
        return f"{anonymous.workload.removeprefix(prefix)}.{anonymous.slot}:{anonymous.target}"
    if row.made_like:
        task_name = row.spec.name.removeprefix(f"{row.made_like}-")
        return f"{row.made_like.removeprefix(prefix)}-{task_name.removeprefix(prefix)}"
    return row.spec.name.removeprefix(prefix)


def _path_key(view: View, stack: str, path: str) -> str:
    for node in view.nodes:
        for directory in node.bind_directories:
            if (directory.stack, directory.path) == (stack, path) and directory.name != path:
                return directory.name
    if stack_of(path) != stack:
        return path
    relative = posixpath.relpath(path, root_of(path))
    return relative if relative == "." else f"./{relative}"
