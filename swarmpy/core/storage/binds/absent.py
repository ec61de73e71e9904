"""Decides what becomes of a bind source that neither the project nor an eligible node has.

Compose creates a directory for each. That starts the service, but it can hide data that is only
out of reach, and a file can no longer be added under that name. So there are three outcomes:

- A directory that tasks write to is created, once.
- Any other new source is replaced by a placeholder, which leaves nothing on the host. The next
  deployment that finds the source mounts it.
- Tasks wait for a source that may have had data, and for one that no directory can stand for.
"""

import json
import posixpath
import re
from collections.abc import Iterable, Mapping
from typing import Final

from swarmpy.core.model.binds import is_within
from swarmpy.core.model.pod import mount_path
from swarmpy.core.storage.binds.directories import recorded
from swarmpy.core.storage.binds.sources import Source, Use, workloads_of
from swarmpy.core.storage.binds.state import BindState
from swarmpy.core.storage.model import written_keys
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_STARTED, ContainerSpec, ServiceSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_TMPFS, Mount

PLACEHOLDERS_LABEL: Final = "swarmpy.absent-sources"
"""A container label: the targets of its mounts that placeholders have replaced, as a JSON list."""

_MOUNTED_BEFORE: Final = "the stack has mounted it before, so no empty directory replaces it"
_DATABASE: Final = re.compile(r"[^/]\.(db3?|sqlite3?|duckdb|mdb|rdb)$")
_SOCKET: Final = re.compile(r"(\.|^/(var/)?run/.*)sock(et)?$")


def why_not_created(
    source: Source, path: str, workloads: Mapping[str, ServiceSpec], state: BindState
) -> str:
    """Return why a source is not created at a path on the nodes that lack it; "" if it is."""
    if state.has_existed(path) and not state.holders(path):
        return _MOUNTED_BEFORE
    if source.has_local_data:
        is_seeded = source.can_seed and path == source.stable_path
        return "" if is_seeded else "its local content cannot travel with the stack"
    if source.is_local:
        return ""
    # The record outlasts `stack rm`. The directory may be on a disk that is not mounted.
    if not state.holders(path) and _is_recorded_at(path, source, state):
        return _MOUNTED_BEFORE
    return _why_absent_not_created(source, path, workloads, state)


def _why_absent_not_created(
    source: Source, path: str, workloads: Mapping[str, ServiceSpec], state: BindState
) -> str:
    if vanished := _vanished_parents(path, state):
        return f"{vanished[0]} has vanished, and creating a directory in it would replace it"
    is_directory = _is_written_directory(source, workloads, state)
    if not is_directory and (reason := _why_no_placeholder(source, workloads, state)):
        return reason
    if not _may_create(source):
        return "its mount does not allow creating it"
    if not is_directory:
        return _why_undecided(path, state)
    if source.is_writable and source.project.create:
        return ""  # the plan names the risk if this replaces other data
    return _why_not_new(source, state)


def needs_placeholder(
    source: Source, path: str, workloads: Mapping[str, ServiceSpec], state: BindState
) -> bool:
    """Return whether a placeholder replaces a source that would be at this path on the nodes."""
    eligible = state.eligible_for(workloads[name] for name in source.workloads)
    if source.is_local or eligible & state.holders(path) or state.has_existed(path):
        return False
    if _is_written_directory(source, workloads, state):
        return False
    if _why_no_placeholder(source, workloads, state):
        return False
    if all(has_placeholder(use, state) for use in source.uses):
        return True  # a silent node, or a client that describes no sources, restarts no task
    return _may_create(source) and bool(eligible) and eligible <= state.lacking(path)


def has_placeholder(use: Use, state: BindState) -> bool:
    """Return whether the deployed version of a mount is a placeholder."""
    deployed = state.deployed_container(use.workload, use.container.name)
    return mount_path(use.mount.target) in _placeholders(deployed)


def use_placeholder(use: Use, *, is_file: bool) -> str:
    """Replace a mount by an empty, read-only directory, or remove it. Return which, for a message.

    A file's mount is removed if its target is inside a lasting mount. The engine would create a
    directory there as the mount point, and could never mount the real file on that.
    """
    _, container, mount = use
    target = mount_path(mount.target)
    container.labels[PLACEHOLDERS_LABEL] = json.dumps(sorted({*_placeholders(container), target}))
    container.data.pop(target, None)
    temporary = {mount_path(x.target) for x in container.mounts if x.type == MOUNT_TYPE_TMPFS}
    above = (other for other in _targets(container) - {target} if is_within(target, other))
    parent = max(above, key=len, default="")
    is_nested = bool(parent) and parent not in temporary
    if is_file and is_nested:
        container.mounts.remove(mount)
        return "nothing is mounted"
    empty = Mount(type=MOUNT_TYPE_TMPFS, target=mount.target, read_only=True, tmpfs_mode=0o755)
    mount.CopyFrom(empty)
    return "an empty, read-only directory is mounted"


def _placeholders(container: ContainerSpec) -> list[str]:
    """Return the targets in a container's label, which a user may have overwritten."""
    try:
        found = json.loads(container.labels.get(PLACEHOLDERS_LABEL, "[]"))
    except ValueError, RecursionError:
        return []
    return [one for one in found if isinstance(one, str)] if isinstance(found, list) else []


def _targets(container: ContainerSpec) -> set[str]:
    targets = [one.target for one in container.mounts]
    targets += [one.target for one in (*container.secrets, *container.configs)]
    return {mount_path(target) for target in targets if target}


def _may_create(source: Source) -> bool:
    """Return whether Compose would create a source. It does not with `create_host_path: false`."""
    return source.project.create or source.project.create_if_new


def _is_written_directory(
    source: Source, workloads: Mapping[str, ServiceSpec], state: BindState
) -> bool:
    """Return whether tasks may put files into a source, also through another mount."""
    if source.is_system_path:
        return False
    written = _written_paths(_whole_file(workloads, state).values()) - {source.path}
    if any(is_within(path, source.path) for path in written):
        return True
    if source.looks_like_file:
        return False
    is_inside_written = any(is_within(source.path, path) for path in written)
    # With `create_host_path: true`, the user has asked for a real directory.
    is_requested = any(use.mount.create for use in source.uses)
    return source.is_writable or source.project.has_writer or is_inside_written or is_requested


def _why_no_placeholder(
    source: Source, workloads: Mapping[str, ServiceSpec], state: BindState
) -> str:
    """Return why tasks must wait for a source, whatever the nodes have; "" if they need not."""
    paths = [source.path, *(use.mount.target for use in source.uses)]
    if source.is_system_path:
        return "no empty directory replaces a system path"
    if any(map(_SOCKET.search, paths)):
        return "no empty directory replaces a socket"
    if any(map(_DATABASE.search, paths)):
        return "no empty directory replaces a database"
    if generators := _possible_generators(source, _whole_file(workloads, state)):
        return f"{generators[0]} has to create it"
    return _why_not_new(source, state)


def _why_not_new(source: Source, state: BindState) -> str:
    """Return why an empty directory in place of a source might hide something, or ""."""
    paths = {source.path, source.stable_path} - {""}
    records = recorded(state.nodes.values(), source.stack)
    is_recorded = any(one.name == source.name or one.path in paths for one in records)
    if is_recorded or any(map(state.has_existed, paths)):
        return _MOUNTED_BEFORE
    for use in source.uses:
        target = mount_path(use.mount.target)
        deployed = state.deployed_container(use.workload, use.container.name)
        awaited = {mount_path(one.target) for one in deployed.mounts if one.source in paths}
        occupied = _targets(deployed) - awaited - set(_placeholders(deployed))
        if target in occupied | state.anonymous_targets(use.workload):
            return f"no empty directory replaces what {use.workload} has at {target}"
    return ""


def _is_recorded_at(path: str, source: Source, state: BindState) -> bool:
    return any(one.path == path for one in recorded(state.nodes.values(), source.stack))


def _vanished_parents(path: str, state: BindState) -> list[str]:
    """Return the directories above a path that the stack mounts, and that no node has."""
    above = (one for one in state.in_use if one != path and is_within(path, one))
    return sorted(one for one in above if state.lacking(one) and not state.holders(one))


def _why_undecided(path: str, state: BindState) -> str:
    """Return why a source that could have a placeholder has none."""
    if state.holders(path):
        return "another node has it, so no empty directory replaces it"
    if silent := state.silent():
        return f"{state.names(silent)} may have it, so deploy again when all nodes respond"
    return "not every node can look for it"


def _possible_generators(source: Source, workloads: Mapping[str, ServiceSpec]) -> list[str]:
    """Return the services that can write a file before the services that mount it start."""
    awaited = {
        dependency.service
        for name in source.workloads
        for dependency in workloads[name].depends_on
        if dependency.condition != DEPENDENCY_CONDITION_STARTED
    }
    parent = posixpath.dirname(source.path)
    return [
        name
        for name in sorted(awaited & workloads.keys())
        if any(is_within(parent, path) for path in _written_paths([workloads[name]]))
    ]


def _whole_file(
    workloads: Mapping[str, ServiceSpec], state: BindState
) -> Mapping[str, ServiceSpec]:
    return {**workloads_of(state.file), **workloads} if state.file else workloads


def _written_paths(workloads: Iterable[ServiceSpec]) -> set[str]:
    keys = (key for workload in workloads for key in written_keys(workload.task))
    return {key for key in keys if key.startswith("/")}
