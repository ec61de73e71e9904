"""The settings of a volume's standby copy, with their defaults."""

import re
from typing import Final

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.volumes import is_moving, is_per_node
from swarmpy.errors import InvalidInput
from swarmpy.pb.causes_pb2 import CAUSE_CONVERSION
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import (
    FAILOVER_MODE_AUTO,
    VOLUME_STORAGE_DIRECTORY,
    VOLUME_STORAGE_SUBVOLUME,
    StandbyPolicy,
    VolumeStorage,
)
from swarmpy.pb.volume_move_pb2 import (
    COPY_STATE_KEPT,
    MOVE_KIND_CONVERSION,
    MOVE_PHASE_CANCELLED,
    MOVE_PHASE_COPYING,
    MOVE_PHASE_FAILED,
    MOVE_PHASE_STARTING,
    VolumeMove,
)

DEFAULT_INTERVAL_S: Final = 30.0
MIN_INTERVAL_S: Final = 1.0
DEFAULT_FAILOVER_AFTER_S: Final = 60.0
MIN_FAILOVER_AFTER_S: Final = 20.0
MIN_POOL_BYTES: Final = 256 << 20
_SNAPSHOT_ID: Final = re.compile(r"[A-Za-z0-9][A-Za-z0-9-]{0,99}")


def is_subvolume(volume: Volume) -> bool:
    """Return whether the volume's data is in a btrfs subvolume, and so can have snapshots."""
    return volume.storage == VOLUME_STORAGE_SUBVOLUME


def wanted_storage(volume: Volume) -> VolumeStorage.ValueType:
    """Return the storage that the spec of a volume with a single copy calls for."""
    has_standby = volume.spec.HasField("standby")
    return VOLUME_STORAGE_SUBVOLUME if has_standby else VOLUME_STORAGE_DIRECTORY


def check_snapshot_id(text: str) -> None:
    """Raise InvalidInput unless an id may name a snapshot or another entry of a pool."""
    if not _SNAPSHOT_ID.fullmatch(text):
        raise InvalidInput(f"invalid id {text!r}: expected letters, digits and hyphens")


def has_standby_work(volume: Volume) -> bool:
    """Return whether the volume is to have a standby copy, or something is left of one."""
    status = volume.standby
    is_left = bool(status.node_id or status.pool_node_ids or status.diverged or status.error)
    return is_left or is_subvolume(volume) or volume.spec.HasField("standby")


def standby_holder_ids(volume: Volume) -> tuple[str, ...]:
    """Return the nodes that may have snapshots or diverged copies of the volume."""
    status = volume.standby
    return tuple(dict.fromkeys((*status.pool_node_ids, *(c.node_id for c in status.diverged))))


def needs_conversion(volume: Volume) -> bool:
    return volume.storage != wanted_storage(volume)


def is_failed_conversion(move: VolumeMove) -> bool:
    has_ended = move.phase in {MOVE_PHASE_FAILED, MOVE_PHASE_CANCELLED} and not move.switched_at_ms
    return move.kind == MOVE_KIND_CONVERSION and has_ended


def has_kept_subvolume(volume: Volume, node_id: str) -> bool:
    """Return whether the node's pool still has the copy from before a conversion."""
    key = (COPY_STATE_KEPT, node_id, VOLUME_STORAGE_SUBVOLUME)
    return any((copy.state, copy.node_id, copy.storage) == key for copy in volume.copies)


def conversion_progress(volume: Volume) -> str:
    """Return how far the conversion of a volume's data has come, or "" if none is outstanding."""
    move = volume.move
    if not (is_moving(volume) and move.kind == MOVE_KIND_CONVERSION):
        has_data = volume.node_ids and not (volume.removing or is_per_node(volume))
        step = "waiting to start" if has_data and needs_conversion(volume) else ""
    elif move.phase == MOVE_PHASE_COPYING:
        step = f"{move.data_bytes >> 20} MiB copied"
    elif move.phase == MOVE_PHASE_STARTING:
        step = "waiting for its tasks to be healthy"
    else:
        step = "copying the last changes with its tasks stopped"
    return step and f"converting volume {volume.spec.name}: {step}"


def conversion_failure(volume: Volume) -> tuple[str, str]:
    """Return why an outstanding conversion has failed or cannot start, and the remedy; or ""s."""
    if conversion_progress(volume) and not is_moving(volume):
        if is_failed_conversion(volume.move):
            return volume.move.error, volume.move.remedy
        is_delayed = has_kept_subvolume(volume, volume.node_ids[0])
        if cause_of(volume.standby) == CAUSE_CONVERSION and not is_delayed:
            return volume.standby.error, volume.standby.remedy
    return "", ""


def has_standby_on(volume: Volume, node_id: str) -> bool:
    """Return whether the node is the volume's standby, even if its first copy is not complete."""
    is_replicated = is_subvolume(volume) and volume.spec.HasField("standby")
    return is_replicated and bool(node_id) and volume.standby.node_id == node_id


def is_fenced(volume: Volume) -> bool:
    """Return whether the source has confirmed that its tasks are cut off when its lease ends."""
    status = volume.standby
    return fails_over_automatically(volume) and 0 < status.lease.armed_epoch == status.epoch


def fails_over_automatically(volume: Volume) -> bool:
    return volume.spec.standby.failover == FAILOVER_MODE_AUTO


def interval_s(policy: StandbyPolicy) -> float:
    return policy.interval_s or DEFAULT_INTERVAL_S


def failover_after_s(policy: StandbyPolicy) -> float:
    return policy.failover_after_s or DEFAULT_FAILOVER_AFTER_S


def max_age_s(policy: StandbyPolicy) -> float:
    """Return how old the copy may have been when the source fell silent, to be used unattended."""
    return policy.max_age_s or max(600.0, 4 * interval_s(policy))
