"""Keeps `Volume.storage` in step with `spec.standby`.

A volume without data is changed at once. Any other is converted by a move to its own node, under
a new engine name (move.py). The volumes of one task are converted together, and the replicas of a
stateful service one after the other.

An attempt can stop the tasks or fill the disk, so a failed one is repeated by itself only if it did
neither. `swarmpy volume move VOLUME NODE`, with the volume's own node, repeats any, and so does a
deployment that changes the standby setting.
"""

from collections.abc import Callable, Iterator

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.actions import (
    NO_ACTION,
    Action,
    Decision,
    SetVolumeMove,
    SetVolumeStandby,
    SetVolumeStorage,
)
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.standby import (
    has_kept_subvolume,
    is_failed_conversion,
    is_subvolume,
    needs_conversion,
    wanted_storage,
)
from swarmpy.core.model.volumes import is_moving
from swarmpy.core.storage.volumes.hold import check_available
from swarmpy.core.storage.volumes.move import begin
from swarmpy.core.storage.volumes.move_plan import (
    ClusterState,
    MovePlan,
    check_can_store,
    check_movable,
    check_restarts,
    volumes_with,
)
from swarmpy.core.storage.volumes.reattach import can_be_reattached, owner_id
from swarmpy.core.storage.volumes.relocation import RETRY_MS
from swarmpy.errors import InUse, SwarmPyError, TimedOut, Unavailable, WrongState
from swarmpy.pb.causes_pb2 import CAUSE_CONVERSION, CAUSE_UNSPECIFIED
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.standby_pb2 import StandbyStatus
from swarmpy.pb.volume_move_pb2 import (
    MOVE_KIND_CONVERSION,
    VolumeMove,
)


def is_open(volume: Volume) -> bool:
    """Return whether `reconcile` may have something to do. This is a cheap test."""
    return can_be_reattached(volume) and (
        needs_conversion(volume) or is_failed_conversion(volume.move)
    )


def reconcile(volume: Volume, state: ClusterState, new_id: Callable[[], str]) -> Decision:
    """Return the actions that start a volume's conversion, or store why that is not possible."""
    if not is_open(volume) or is_moving(volume):
        return NO_ACTION
    if not needs_conversion(volume):  # the spec was changed back
        return Decision((SetVolumeMove(volume.id, VolumeMove()), *_report(volume, "", "")))
    if not (volume.node_ids or volume.candidate_node_ids):
        return Decision((SetVolumeStorage(volume.id, wanted_storage(volume), volume.engine_name),))
    return _attempt(volume, state, new_id)


def _attempt(volume: Volume, state: ClusterState, new_id: Callable[[], str]) -> Decision:
    move, retry_at_ms = volume.move, _retry_at_ms(volume.move)
    if retry_at_ms is None or state.now_ms < retry_at_ms:
        return Decision(tuple(_report(volume, move.error, move.remedy)), retry_at_ms)
    if _must_wait(volume, state):
        return NO_ACTION
    try:
        return Decision(tuple(begin_conversion(volume, state, new_id)[1]))
    except InUse:
        return NO_ACTION  # a backup or a restore ends by itself
    except SwarmPyError as error:
        message = f"cannot convert {volume.spec.name}: {error.message}"
        return Decision(tuple(_report(volume, message, error.remedy)))


def begin_conversion(
    volume: Volume, state: ClusterState, new_id: Callable[[], str]
) -> tuple[VolumeMove, list[Action]]:
    """Return the conversion of a volume and of those that share its tasks, and its first actions.

    Raises:
        WrongState: the volume's node is not ready or has lost the data.
        CannotBePlaced: that node cannot use btrfs, or would not start the tasks again.
        InUse: a volume has a hold or a move.
    """
    check_movable(volume)
    node = state.nodes.get(owner_id(volume))
    if node is None or not is_ready(node):
        where = state.name_of(owner_id(volume))
        raise WrongState(f"node {where} is not ready", remedy=f"start {where}")
    volumes = tuple(filter(needs_conversion, volumes_with(volume, state)))
    for row in volumes:
        check_movable(row)
        check_available(row)
        if not is_subvolume(row):
            check_can_store(row, node, state)
            _check_pool_is_free(row, node.id)
    check_restarts(volume, state)
    plan = MovePlan(volumes, node.id, node.id, MOVE_KIND_CONVERSION)
    move, actions = begin(plan, new_id(), state)
    return move, [*actions, *(action for row in volumes for action in _report(row, "", ""))]


def _check_pool_is_free(volume: Volume, node_id: str) -> None:
    if has_kept_subvolume(volume, node_id):
        raise WrongState(
            "its previous subvolume is kept until its tasks are healthy",
            remedy="the conversion starts then; see swarmpy status",
        )


def _must_wait(volume: Volume, state: ClusterState) -> bool:
    """A node that is away and data that is missing are reported elsewhere."""
    node = state.nodes.get(owner_id(volume))
    if node is None or not is_ready(node) or volume.missing or volume.HasField("restore"):
        return True
    return bool(volume.made_like) and any(
        row.made_like == volume.made_like and is_moving(row) for row in state.volumes
    )


def restart(volume: Volume) -> None:
    """Forget a failed attempt, because the standby setting has changed. This changes `volume`."""
    if is_failed_conversion(volume.move):
        volume.ClearField("move")
    if cause_of(volume.standby) == CAUSE_CONVERSION:
        volume.standby.error = volume.standby.remedy = ""
        volume.standby.ClearField("cause")


def _retry_at_ms(move: VolumeMove) -> int | None:
    """Return when a conversion may start after this move, or None if a user has to ask for it."""
    if not is_failed_conversion(move):
        return 0
    is_transient = move.error_class in {Unavailable.__name__, TimedOut.__name__}
    return move.progressed_at_ms + RETRY_MS if is_transient and not move.stopped_at_ms else None


def _report(volume: Volume, error: str, remedy: str) -> Iterator[Action]:
    if (volume.standby.error, volume.standby.remedy) != (error, remedy):
        status = StandbyStatus()
        status.CopyFrom(volume.standby)
        status.error, status.remedy = error, remedy
        status.cause = CAUSE_CONVERSION if error else CAUSE_UNSPECIFIED
        yield SetVolumeStandby(volume.id, status)
