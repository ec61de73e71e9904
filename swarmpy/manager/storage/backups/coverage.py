"""Decides which host paths and external volumes a stack's backup setting covers."""

import posixpath
from collections.abc import Collection

from swarmpy.core.auth.rbac import EVERYTHING
from swarmpy.core.model.binds import root_of, stack_of
from swarmpy.core.model.template_text import is_template
from swarmpy.core.storage.backups.stack_policy import has_own_policy
from swarmpy.core.storage.binds.plan import BindPlan
from swarmpy.core.storage.binds.sources import workloads_of
from swarmpy.core.storage.model import Location, data_of, overlaps, written_keys
from swarmpy.core.storage.protection import written_paths
from swarmpy.errors import InvalidInput, PermissionDenied
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.queries.volumes import volume_finder
from swarmpy.manager.storage.users import all_workloads
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.view import View


def covered_keys(view: View, old: Stack, binds: BindPlan, *, may_add: bool = True) -> set[str]:
    """Return the paths and names for `Stack.backup_directories` after a deployment.

    Without `may_add`, as in a rollback, only the stack's own directories are added.

    Raises:
        PermissionDenied: a member names a new host path.
    """
    spec, is_administrator = binds.spec, caller_may(view, EVERYTHING)
    paths, named = written_paths(spec), set(spec.backup.paths)
    if not is_administrator and (added := named.difference(old.backup.paths)):
        raise PermissionDenied(
            f"only a cluster administrator may back up the host path {min(added)}",
            remedy="remove it from x-swarmpy.backup.paths, or ask one to deploy the file",
        )
    found = named | {path for path in paths if stack_of(path) == spec.name}
    external = _external_volumes(view, spec)
    if may_add:
        candidates = external | paths if is_administrator else external
        found |= candidates - _written_by_others(view, old, candidates)
    # Data stays covered after the loss of its node, and while no service mounts it.
    mounts = (data for one in workloads_of(spec).values() for data in data_of(one.task))
    dropped = {data.key for data in mounts if data.policy} - paths - external
    earlier = set(old.backup_directories).difference(dropped, set(old.backup.paths) - paths)
    recorded = {row.host_path.path or row.spec.name for row in view.volumes if not row.removing}
    found |= earlier & (paths | external | recorded)
    return found.difference(*(_keys_of(entry, binds) for entry in spec.backup.exclude))


def check_excluded(binds: BindPlan) -> None:
    """Raise InvalidInput for an entry of `exclude` that names nothing, such as a misspelled one."""
    spec = binds.spec
    declared = {one.name for one in spec.volumes}
    mounts = (data for one in workloads_of(spec).values() for data in data_of(one.task))
    known = written_paths(spec) | {data.key for data in mounts} - declared
    for entry in spec.backup.exclude:
        if known.isdisjoint(_keys_of(entry, binds)):
            raise InvalidInput(
                f"x-swarmpy.backup.exclude: no service mounts a host path or an external volume "
                f"{entry!r}",
                remedy="give a bind mount's source, or an external volume's name; "
                "for another volume, set its own x-swarmpy.backup to false",
            )


def _keys_of(entry: str, binds: BindPlan) -> set[str]:
    """Return what an entry of `exclude` can name. On a node, ./data has another path."""
    keys = {entry, *(one.path for one in binds.directories if one.name == entry)}
    if entry.startswith("./"):
        own = (path for path in written_paths(binds.spec) if stack_of(path) == binds.spec.name)
        keys.update(posixpath.normpath(f"{root_of(path)}/{entry}") for path in own)
    return keys


def _external_volumes(view: View, spec: StackSpec) -> set[str]:
    """Return the volumes that a stack writes to, and for which no declaration sets the backups."""
    declared, find = {one.name for one in spec.volumes}, volume_finder(view)
    mounts = (data for one in workloads_of(spec).values() for data in data_of(one.task))
    local = (data for data in mounts if data.is_written and data.location is Location.NODE)
    names = {data.key for data in local if data.key and not data.path} - declared
    rows = {name: find(name) for name in names if not is_template(name)}
    return {name for name, row in rows.items() if not (row and has_own_policy(row, view.stacks))}


def _written_by_others(view: View, stack: Stack, keys: Collection[str]) -> set[str]:
    """A mount of a parent directory does not count: that is usually a file manager."""
    if not keys:
        return set()
    find = volume_finder(view)
    others = (one for one in all_workloads(view) if not one.spec.name.startswith(f"{stack.name}_"))
    written = {key for one in others for key in written_keys(one.spec.task, find)}
    return {key for key in keys if any(overlaps(key, x) and len(x) >= len(key) for x in written)}
