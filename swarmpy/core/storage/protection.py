"""Lists the data on a node, and says which data no copy protects. what_if.py builds on it."""

from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from typing import Final, NamedTuple

from swarmpy.core.model.binds import is_within, sources_only_on
from swarmpy.core.model.durations import format_duration
from swarmpy.core.model.events import node_display_name
from swarmpy.core.model.node import keeps_quorum
from swarmpy.core.model.pod import mount_path
from swarmpy.core.model.service import desired_slots, set_stateful_identity
from swarmpy.core.model.task import occupies_slot
from swarmpy.core.model.volumes import (
    VolumeLookup,
    backup_obstacle,
    bound_path,
    data_kind,
    is_dispensable,
    is_per_node,
    path_key,
    volume_uses,
    workload_of,
)
from swarmpy.core.storage.model import Data, Location, classify, data_of
from swarmpy.pb.objects_pb2 import (
    VOLUME_BINDING_DISPOSABLE,
    VOLUME_BINDING_PER_NODE,
    VOLUME_BINDING_SHARED,
    Node,
    Service,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import MOUNT_TYPE_VOLUME, NODE_ROLE_MANAGER, Mount

VOLUME: Final = "volume"
HOST_PATH: Final = "host-path"
ANONYMOUS: Final = "anonymous"
PER_NODE: Final = "per-node"
NAMES_MAX: Final = 20
BACKUP_REMEDY: Final = (
    "add x-swarmpy.backup to the file, or mark it as disposable in x-swarmpy.data"
)


class NodeData(NamedTuple):
    """One piece of data on a node's own storage."""

    name: str
    kind: str
    row: Volume | None
    workloads: frozenset[str] = frozenset()
    """Its users, if it has no row."""


def kind_of(row: Volume) -> str:
    """Return the kind of a row's data, or "" if it is shared, disposable or another row's."""
    if row.removing or row.binding in {VOLUME_BINDING_SHARED, VOLUME_BINDING_DISPOSABLE}:
        return ""
    if data_kind(row).is_anonymous:
        return "" if is_dispensable(row) else ANONYMOUS
    if data_kind(row).is_host_path:
        return PER_NODE if row.binding == VOLUME_BINDING_PER_NODE else HOST_PATH
    mount = Mount(type=MOUNT_TYPE_VOLUME, source=row.spec.name)
    if classify(mount, declared=row.spec).location is not Location.NODE:
        return ""
    if is_per_node(row):
        return "" if bound_path(row.spec) else PER_NODE
    return VOLUME


def name_of(row: Volume) -> str:
    return row.host_path.path or row.spec.name


def local_writes(workload: Service, find: VolumeLookup) -> Iterator[tuple[Data, Volume | None]]:
    """Yield the mounts in which a workload keeps data on its nodes, each with its row."""
    for data in data_of(workload.spec.task, find):
        source = data.mount.source
        row = find(path_key(workload.spec.name, source)) if data.path else None
        row = row or (find(source) if data.mount.type == MOUNT_TYPE_VOLUME and source else None)
        is_local = row is None or row.binding != VOLUME_BINDING_SHARED
        if data.is_written and data.location is Location.NODE and is_local:
            yield data, row


def written_paths(spec: StackSpec) -> set[str]:
    """Return the host paths in which a stack keeps data on its nodes."""
    declared = {one.name: Volume(spec=one) for one in spec.volumes}
    workloads = (*spec.services, *(one.job for one in spec.cron_jobs))
    found = (data for one in workloads for data in data_of(one.task, declared.get))
    return {one.path for one in found if one.is_written and one.location is Location.NODE} - {""}


def data_on(
    node_id: str,
    rows: Iterable[Volume],
    workloads: Iterable[Service],
    tasks: Iterable[Task] = (),
    find: VolumeLookup = lambda _name: None,
) -> list[NodeData]:
    """Return the data on a node, sorted by name. `tasks` are the node's.

    Data without a row is a bind source that is only read, or a path on each node of a service.
    """
    own = [row for row in rows if node_id in row.node_ids and kind_of(row)]
    recorded, running = set(map(name_of, own)), set(map(workload_of, filter(occupies_slot, tasks)))
    others: dict[str, NodeData] = {}
    for workload in workloads:
        user = workload.spec.name
        written = local_writes(workload, find) if user in running else ()
        kinds = {data.key: PER_NODE for data, _ in written if data.key.startswith("/")}
        kinds.update(dict.fromkeys(sources_only_on(node_id, [workload.spec.task]), HOST_PATH))
        for path in kinds.keys() - recorded:
            row = find(path_key(user, path))
            if row is not None and has_copy(row) and is_within(path, name_of(row)):
                continue
            if row is None or kind_of(row) == PER_NODE or kinds[path] == HOST_PATH:
                known = others.get(path, NodeData(path, kinds[path], None))
                others[path] = known._replace(workloads=known.workloads | {user})
    found = [*(NodeData(name_of(row), kind_of(row), row) for row in own), *others.values()]
    return sorted(found, key=lambda one: one.name)


def is_protected(row: Volume | None) -> bool:
    """Return whether data has settings that keep a copy current. Their failures are problems."""
    if row is None or not _can_be_copied(row):
        return False
    return row.spec.HasField("backup") or row.spec.HasField("standby")


def last_backup_ms(row: Volume | None) -> int:
    """Return the time of the data's last backup, which may be a manual one, or 0."""
    if row is None or not _can_be_copied(row):
        return 0
    return row.backup.snapshot_at_ms


def has_copy(row: Volume | None) -> bool:
    """Return whether data has a backup of any age, or settings that make a copy."""
    return is_protected(row) or bool(last_backup_ms(row))


def _can_be_copied(row: Volume) -> bool:
    return not ((row.binding and is_per_node(row)) or backup_obstacle(row))


def unprotected(
    workloads: Iterable[Service],
    find: VolumeLookup,
    has_stack_backup: Callable[[Service], bool] = lambda _workload: False,
) -> dict[str, int]:
    """Return the data that these workloads write to, and of which no settings keep a copy.

    Each name has the time of its last backup, or 0. Of several replicas, the oldest counts.
    """
    found: dict[str, int] = {}
    for workload in workloads:
        for data, row in local_writes(workload, find):
            if not data.key and has_stack_backup(workload):
                continue
            name = data.key or anonymous_name(workload.spec.name, data.mount.target)
            if row is None or (data.path and not is_within(data.path, name_of(row))):
                found[name] = 0
                continue
            for replica in _replica_volumes(workload, row, find) or [row]:
                if not is_protected(replica):
                    add_unprotected(found, name, replica)
    return found


def add_unprotected(found: dict[str, int], name: str, row: Volume) -> None:
    """Add a row to a result of `unprotected`."""
    backup_ms = last_backup_ms(row)
    found[name] = min(backup_ms, found.get(name, backup_ms))


def without_backup(found: Mapping[str, int]) -> set[str]:
    """Return the names in a result of `unprotected` that do not even have a manual backup."""
    return {name for name, backup_ms in found.items() if not backup_ms}


def _replica_volumes(workload: Service, row: Volume, find: VolumeLookup) -> list[Volume]:
    """Return each replica's volume, or else the template. A claim can have its own settings."""
    if not data_kind(row).is_per_slot:
        return []
    found: list[Volume] = []
    task = Task(spec=workload.spec.task)
    for slot in desired_slots(workload):
        task.slot = slot
        set_stateful_identity(task, workload)
        found += (
            use.volume or row for use in volume_uses(task, find) if use.source == row.spec.name
        )
    return found


def anonymous_name(workload: str, target: str) -> str:
    return f"{workload}:{mount_path(target)}"


def name_list(names: Iterable[str]) -> str:
    ordered = sorted(set(names))
    more = f" and {len(ordered) - NAMES_MAX} more" if len(ordered) > NAMES_MAX else ""
    return ", ".join(ordered[:NAMES_MAX]) + more


def no_backup_text(found: Mapping[str, int], now_ms: int) -> str:
    """Describe a result of `unprotected`."""
    parts = []
    if names := without_backup(found):
        parts.append(f"no backup of {name_list(names)}: a failed disk loses this data")
    if unscheduled := found.keys() - names:
        aged = (f"{name} (last backup {_age(found[name], now_ms)} ago)" for name in unscheduled)
        parts.append(
            f"no backup schedule for {name_list(aged)}: a failed disk loses the writes since then"
        )
    return "; ".join(parts)


def _age(at_ms: int, now_ms: int) -> str:
    return format_duration((now_ms - at_ms) / 1000)


def quorum_obstacle(sources: Iterable[Node], nodes: Collection[Node]) -> tuple[str, str] | None:
    """Return why a standby cannot take over from one of `sources`, and the remedy."""
    # The spec has a new role before the Raft membership does.
    managers = {node.id for node in nodes if node.spec.role == NODE_ROLE_MANAGER}
    needed = [
        node_display_name(node)
        for node in sources
        if node.id in managers and not keeps_quorum(managers, managers - {node.id})
    ]
    if not needed:
        return None
    role = "the only manager" if len(managers) == 1 else "one of two managers"
    return (
        f"its standby cannot take over from {' or '.join(sorted(needed))}, {role}, until the swarm "
        "itself has been recovered by hand",
        f"use three managers, or keep it on a worker; see swarmpy node what-if {min(needed)}",
    )
