"""Decides which copies on surviving or returning hosts are current, and which workers stay.

A volume may have moved after the swarm's state was saved. A restore therefore has up to three
records of where the data was. They are ordered as backups are, and the latest one decides:

    the saved state        the volume's node and identity
    the newest backup      the node and identity that it was read from
    the last assignment    the same as the state, as the surviving node received it

So a copy is never current if the backup was made from another copy afterwards.
"""

from collections.abc import Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass
from typing import Final
from urllib.parse import unquote

from swarmpy.core.model.binds import stack_of
from swarmpy.core.model.volumes import (
    data_kind,
    has_identity,
    is_before_switch,
    is_per_node,
    nonlocal_data_reason,
)
from swarmpy.core.storage.backups.order import position, ranks
from swarmpy.core.storage.backups.snapshots import NODE_TAG, Snapshot
from swarmpy.core.storage.model import overlaps
from swarmpy.core.storage.recovery.lost_hosts import forget_other_copies
from swarmpy.core.storage.volumes.identity import is_known, mismatch
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.pb.backups_pb2 import VolumeSnapshot
from swarmpy.pb.objects_pb2 import Volume

UNKNOWN_NODE: Final = "unknown"
"""The node of a volume whose saved node does not have the current data. No task starts there."""


@dataclass(frozen=True, slots=True)
class HostCopy:
    node_id: str
    hostname: str
    identity: str
    """ANY_IDENTITY for a host path."""


def has_one_copy(volume: Volume) -> bool:
    """Return whether a row stands for data that is on one node, and is to be kept."""
    return not (volume.removing or data_kind(volume).is_template or is_per_node(volume))


def is_current(
    copy: HostCopy,
    saved: Volume,
    state: Snapshot,
    backup: Snapshot | None,
    assigned: Volume | None = None,
) -> bool:
    """Return whether the latest record names this copy. At equal ranks, all must name it.

    `saved` is the volume's row in `state`.
    """
    records = [(position(state), is_bound_to(saved, copy))]
    if backup is not None:
        records.append((position(backup), _was_read_from(backup, copy)))
    if assigned is not None and assigned.version > saved.version:
        records.append((_position_of_row(assigned, state), is_bound_to(assigned, copy)))
    found = ranks([place for place, _ in records])
    latest = (record for record, rank in zip(records, found, strict=True) if rank == max(found))
    return all(names_copy for _, names_copy in latest)


def _position_of_row(row: Volume, state: Snapshot) -> VolumeSnapshot:
    """A row's version is the index of its last change, in the log that the state came from."""
    place = position(state)
    place.at_ms = row.updated_at_ms
    if place.sequence:
        place.sequence = row.version
    return place


def is_bound_to(volume: Volume, copy: HostCopy) -> bool:
    """Return whether a row names this copy as its data, and no earlier recovery doubts that."""
    if volume.restore.is_automatic or volume.HasField("copy_check"):
        return False
    return owner_id(volume) == copy.node_id and not mismatch(volume.identity, copy.identity)


def _was_read_from(backup: Snapshot, copy: HostCopy) -> bool:
    identity = unquote(backup.tags.get("identity", ""))
    if mismatch(identity, copy.identity):
        return False
    if NODE_TAG in backup.tags:
        return backup.tags[NODE_TAG] == copy.node_id
    return is_known(identity) or backup.hostname == copy.hostname  # release 0.5 has no such tag


@dataclass(frozen=True, slots=True)
class SurvivingVolume:
    saved: Volume
    current_node_id: str
    """The surviving node that has its current data, or ""."""
    backup: Snapshot | None = None


def removed_workers(
    running: Collection[str], manager_id: str, volumes: Sequence[SurvivingVolume]
) -> Mapping[str, Volume]:
    """Return the running workers that a restore on `manager_id` removes, each with the reason.

    That is a volume of which the worker has a copy that the restored swarm would damage or misuse.
    `machine add --replace` sets such a copy aside. The other running workers stay in the swarm.
    """
    removed: dict[str, Volume] = {}
    while True:  # the volumes of a removed worker may have copies on further workers
        workers = set(running) - removed.keys()
        found = {
            node_id: volume.saved
            for volume in volumes
            for node_id in workers & _conflicting_holders(volume, {manager_id, *workers})
        }
        if not found:
            return removed
        removed.update(found)


def _conflicting_holders(volume: SurvivingVolume, members: Collection[str]) -> set[str]:
    saved = volume.saved
    if volume.current_node_id in members:
        # The saved state has a former owner run the volume's tasks on its outdated copy.
        return set(saved.node_ids) - {volume.current_node_id}
    # Any copy may be newer than the backup, and a standby's next round would replace its own.
    return {
        *saved.node_ids,
        *saved.candidate_node_ids,
        *(copy.node_id for copy in saved.copies if copy.has_volume),
        saved.move.target_node_id if is_before_switch(saved.move) else "",
        saved.standby.node_id,
        saved.standby.next_node_id,
        "" if volume.backup is None else volume.backup.tags.get(NODE_TAG, ""),
    }


def keep(volume: Volume, copy: HostCopy, workers: Collection[str], now_ms: int) -> None:
    """Bind a volume of a restored state to the surviving copy. This changes `volume`.

    `workers` are those that stay in the swarm.
    """
    forget_other_copies(volume, set(workers) - {copy.node_id})
    volume.node_ids[:] = [copy.node_id]
    volume.confirmed_at_ms = now_ms
    if has_identity(volume):
        volume.identity = copy.identity


def may_set_aside(volume: Volume, current: Iterable[Volume]) -> bool:
    """Return whether a host's outdated copy may be renamed. `current` is what stays on that host.

    Other programs may depend on a driver's volume, or on a path outside the stack's own directory.
    """
    if not data_kind(volume).is_host_path:
        return not nonlocal_data_reason(volume.spec)
    path = volume.host_path.path
    paths = (other.host_path.path for other in current if data_kind(other).is_host_path)
    return bool(stack_of(path)) and not any(overlaps(path, other) for other in paths)
