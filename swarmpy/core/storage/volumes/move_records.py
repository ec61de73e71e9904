"""The records of a move in its volumes: the move itself, its copies, its hold and its events."""

from collections.abc import Iterable, Iterator
from typing import Final

from swarmpy.core.model.actions import (
    Action,
    SetVolumeHold,
    SetVolumeMove,
)
from swarmpy.core.model.events import volume_event
from swarmpy.core.model.standby import (
    has_standby_on,
    wanted_storage,
)
from swarmpy.core.model.volumes import data_kind
from swarmpy.core.storage.volumes.move_plan import (
    ClusterState,
    MovePlan,
)
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_move_pb2 import (
    COPY_STATE_INCOMING,
    MOVE_KIND_CONVERSION,
    MOVE_KIND_COPY,
    MOVE_KIND_FAILOVER,
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_COPYING,
    MOVE_PHASE_SYNCING,
    MovePhase,
    VolumeCopy,
    VolumeHold,
    VolumeMove,
)

NOUNS: Final = {
    MOVE_KIND_COPY: "move",
    MOVE_KIND_CONVERSION: "conversion",
    MOVE_KIND_FAILOVER: "failover",
}


def is_unplanned(move: VolumeMove) -> bool:
    """Return whether this is a failover that does not read its source."""
    return bool(move.snapshot_at_ms)


def is_verified(move: VolumeMove) -> bool:
    """Return whether the target has what it needs, so that the source is no longer needed."""
    return move.phase == MOVE_PHASE_COMMITTING or (
        move.phase == MOVE_PHASE_SYNCING and move.phase_complete
    )


def new_move(plan: MovePlan, move_id: str, state: ClusterState) -> VolumeMove:
    return VolumeMove(
        id=move_id,
        kind=plan.kind,
        volume_ids=[volume.id for volume in plan.volumes],
        has_host_paths=any(data_kind(row).is_host_path for row in plan.volumes),
        volume_names=[volume.spec.name for volume in plan.volumes],
        source_node_id=plan.source_id,
        target_node_id=plan.target_id,
        source_hostname=state.name_of(plan.source_id),
        target_hostname=state.name_of(plan.target_id),
        phase=MOVE_PHASE_COPYING,
        started_at_ms=state.now_ms,
        progressed_at_ms=state.now_ms,
    )


def in_phase(move: VolumeMove, phase: MovePhase.ValueType, state: ClusterState) -> VolumeMove:
    changed = VolumeMove()
    changed.CopyFrom(move)
    changed.phase, changed.phase_complete, changed.progressed_at_ms = phase, False, state.now_ms
    changed.error = ""
    return changed


def new_copy(volume: Volume, move: VolumeMove) -> VolumeCopy:
    copy = copy_on(move.target_node_id, move)
    copy.state, copy.from_standby = COPY_STATE_INCOMING, has_standby_on(volume, copy.node_id)
    if move.kind == MOVE_KIND_CONVERSION:
        copy.engine_name, copy.storage = f"{volume.spec.name}.{move.id}", wanted_storage(volume)
    return copy


def copy_on(node_id: str, move: VolumeMove) -> VolumeCopy:
    hostname = move.source_hostname if node_id == move.source_node_id else move.target_hostname
    return VolumeCopy(node_id=node_id, hostname=hostname, move_id=move.id)


def take_hold(volume: Volume, move: VolumeMove) -> Action:
    return SetVolumeHold(volume.id, VolumeHold(owner_id=move.id, purpose=NOUNS[move.kind]))


def release(volumes: Iterable[Volume], move: VolumeMove) -> Iterator[Action]:
    return (SetVolumeHold(volume.id, None) for volume in volumes if volume.hold.owner_id == move.id)


def record(
    volumes: Iterable[Volume], move: VolumeMove, reason: str, message: str, *, warning: bool = False
) -> Iterator[Action]:
    for volume in volumes:
        yield SetVolumeMove(volume.id, move)
        yield volume_event(volume, reason, message, warning=warning)
