"""Decides whether a volume can fail over to its standby, and begins that as a move (move.py).

    source                   phases                                     what is lost
    has the data             COPYING, STOPPING, SYNCING, COMMITTING     nothing
    ready, data missing      STOPPING, COMMITTING                       writes after the snapshot
    unreachable, a lease     FENCING, COMMITTING                        writes after the snapshot
    unreachable, no lease    COMMITTING                                 writes after the snapshot

The first is a planned failover. In the last, nothing can stop the source's tasks, so the operator
has to confirm that its host is off.
"""

from collections.abc import Iterable, Mapping, Sequence

from swarmpy.core.model.actions import Action
from swarmpy.core.model.events import down_node_hint, node_name, removed_node_hint, start_hint
from swarmpy.core.model.node import is_down, is_ready
from swarmpy.core.model.standby import has_standby_on, is_fenced
from swarmpy.core.model.volumes import describe, is_before_switch
from swarmpy.core.storage.anonymous import may_stay_behind
from swarmpy.core.storage.volumes import move as moves
from swarmpy.core.storage.volumes.hold import check_available
from swarmpy.core.storage.volumes.move_plan import (
    ClusterState,
    GroupPlacement,
    MovePlan,
    existing_data,
    plan_move,
    volumes_with,
)
from swarmpy.core.storage.volumes.move_records import is_unplanned, is_verified
from swarmpy.core.storage.volumes.reattach import can_be_reattached, owner_id
from swarmpy.errors import InUse, Unavailable, WrongState
from swarmpy.pb.objects_pb2 import Node, Volume
from swarmpy.pb.volume_move_pb2 import (
    MOVE_KIND_FAILOVER,
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_FENCING,
    MOVE_PHASE_STOPPING,
    VolumeMove,
)


def begin_failover(
    volume: Volume, state: ClusterState, move_id: str, *, force: bool = False
) -> tuple[VolumeMove, list[Action]]:
    """Return the failover of a volume and of those that share its tasks, and its first actions.

    It is a planned one if the source is ready and has the data. Otherwise it ends a move that
    still needs the source.

    Raises:
        WrongState: there is no usable standby copy, or the failover needs `force`.
        InUse: a restore or another move is in progress.
        CannotBePlaced: the standby node cannot run the tasks.
        AlreadyExists: the standby node has other data under the volume's name.
    """
    source = state.nodes.get(owner_id(volume))
    is_reachable = source is not None and is_ready(source)
    if is_reachable and not any(row.missing for row in volumes_with(volume, state)):
        return begin_planned(volume, state, move_id, force=force)
    plan = plan_unplanned(volume, state)
    if not force:
        _check_safe(plan, state, is_reachable=is_reachable)
    phase = MOVE_PHASE_FENCING if any(map(is_fenced, plan.volumes)) else MOVE_PHASE_COMMITTING
    move, actions = moves.begin_unplanned(
        plan, move_id, MOVE_PHASE_STOPPING if is_reachable else phase, state
    )
    return move, [*_end_moves(plan.volumes, state), *actions]


def begin_planned(
    volume: Volume, state: ClusterState, move_id: str, *, force: bool = False
) -> tuple[VolumeMove, list[Action]]:
    """Return the failover that loses nothing, and its first actions. Raises as `begin_failover`."""
    plan = plan_move(volume, [_standby_node(volume, state)], state, force=force, is_takeover=True)
    return moves.begin(plan, move_id, state)


def plan_unplanned(volume: Volume, state: ClusterState) -> MovePlan:
    """Return the failover that does without the source. Raises as `begin_failover`."""
    standby, group = _standby_node(volume, state), GroupPlacement(volume, state)
    name, where = volume.spec.name, state.name_of(standby.id)
    volumes = tuple(row for row in group.volumes if not may_stay_behind(row))
    for row in volumes:
        if row.id != volume.id and not has_standby_on(row, standby.id):
            raise WrongState(
                f"volume {name!r} cannot fail over without its source: its tasks also need "
                f"{describe(row)}, which has no standby copy on {where}",
                remedy="keep that data in a volume with a standby; if its node is lost, remove the "
                "mount, or lose its data and start empty: "
                f"swarmpy volume rm --force {row.spec.name}",
            )
        if not row.standby.snapshot.id:
            raise WrongState(
                f"node {where} has no complete copy of volume {row.spec.name!r} yet",
                remedy=down_node_hint(state.nodes.get(owner_id(row)), owner_id(row)),
            )
        if row.hold.purpose == "restore" or (is_before_switch(row.move) and _goes_on(row.move)):
            check_available(row)
        if standby.id in row.candidate_node_ids:
            raise existing_data(row, where)
    group.check_users()
    group.check_takeover(standby)
    return MovePlan(volumes, owner_id(volume), standby.id, MOVE_KIND_FAILOVER)


def check_not_last_copy(node: Node, volumes: Iterable[Volume], nodes: Mapping[str, Node]) -> None:
    """Raise InUse if the node's standby copy may be all that is left of one of the volumes."""
    for volume in volumes:
        source = nodes.get(owner_id(volume))
        is_lost = source is None or is_down(source) or bool(volume.missing)
        is_stored = volume.standby.node_id == node.id and bool(volume.standby.snapshot.id)
        if is_lost and is_stored and not volume.removing:
            name, where = volume.spec.name, node_name(node, node.id)
            raise InUse(
                f"{where} has the standby copy of volume {name!r}, whose own node is away or has "
                "lost the data",
                remedy=f"{start_hint(node, node.id)}; then use that copy and lose later writes: "
                f"swarmpy volume failover {name}; or give up that copy, "
                f"as swarmpy node what-if {where} shows: "
                f"swarmpy node rm --force {where}",
            )


def _standby_node(volume: Volume, state: ClusterState) -> Node:
    name, status = volume.spec.name, volume.standby
    if volume.removing:
        raise WrongState(f"volume {name!r} is being removed", remedy="swarmpy volume ls")
    if not volume.spec.HasField("standby"):
        raise WrongState(
            f"volume {name!r} has no standby",
            remedy="add standby to its x-swarmpy settings (docs/guides/standby.md); to copy it to "
            "another node now: swarmpy volume move",
        )
    if not (can_be_reattached(volume) and volume.node_ids):
        raise WrongState(
            f"volume {name!r} cannot fail over: it is not bound to one node, or is a template",
            remedy="choose one that has a NODE in swarmpy volume ls",
        )
    node = state.nodes.get(status.node_id)
    if node is None or not has_standby_on(volume, node.id):
        cause = f": {status.error}" if status.error else " yet"
        raise WrongState(
            f"volume {name!r} has no standby node{cause}",
            remedy=status.remedy or _first_copy_remedy(owner_id(volume), state),
        )
    if not is_ready(node):
        where = state.name_of(node.id)
        raise WrongState(
            f"the standby copy of volume {name!r} is on node {where}, which is not ready",
            remedy=f"{start_hint(node, node.id)}; then repeat the command",
        )
    return node


def _first_copy_remedy(source_id: str, state: ClusterState) -> str:
    """Only the volume's own node can make the first copy, so waiting does not help without it."""
    source = state.nodes.get(source_id)
    if source is None:
        return f"its node was removed; {removed_node_hint(source_id)}"
    if is_down(source):
        return down_node_hint(source, source_id)
    return "wait until swarmpy volume ls shows one"


def _check_safe(plan: MovePlan, state: ClusterState, *, is_reachable: bool) -> None:
    """Raise WrongState if an operator has to confirm the failover."""
    name, source = plan.volumes[0].spec.name, state.name_of(plan.source_id)
    snapshots = [row.standby.snapshot for row in plan.volumes]
    loss = moves.describe_loss(
        state.name_of(plan.target_id), min(one.taken_at_ms for one in snapshots), state.now_ms
    )
    command = f"swarmpy volume failover --force {name}"
    if is_reachable:
        missing = next(row for row in plan.volumes if row.missing)
        raise WrongState(
            f"volume {missing.spec.name!r} is missing: {missing.missing}; {loss}",
            remedy=f"to use that copy and lose those writes: {command}",
        )
    if not all(map(is_fenced, plan.volumes)):
        start = start_hint(state.nodes.get(plan.source_id), plan.source_id)
        raise WrongState(
            f"node {source} is unreachable, and may still be writing to volume {name!r}; {loss}",
            remedy=f"{start}; or make sure that its host is off, then: {command}",
        )
    if len({one.id for one in snapshots}) > 1:
        names = ", ".join(row.spec.name for row in plan.volumes)
        raise WrongState(
            f"the standby copies of {names} are from different times; {loss}",
            remedy=f"to use them anyway: {command}",
        )


def needs_source(move: VolumeMove) -> bool:
    """Return whether a move is in progress, and cannot finish without its source."""
    return is_before_switch(move) and not _goes_on(move)


def _goes_on(move: VolumeMove) -> bool:
    """Return whether a move finishes without its source."""
    return is_unplanned(move) or is_verified(move)


def _end_moves(volumes: Sequence[Volume], state: ClusterState) -> list[Action]:
    ids = {row.move.id: None for row in volumes if is_before_switch(row.move)}
    error = Unavailable("a failover has replaced this move", remedy="swarmpy volume ls")
    return [
        action
        for move_id in ids
        for action in moves.fail([v for v in state.volumes if v.move.id == move_id], error, state)
    ]
