"""Begins and cancels the planned failovers that a stopping node asks for, and reports on them."""

from functools import partial

from swarmpy.core.model.events import node_name
from swarmpy.core.model.node import is_down
from swarmpy.core.model.volumes import is_moving
from swarmpy.core.storage.volumes.failover import begin_planned, needs_source
from swarmpy.core.storage.volumes.move import cancel, fail
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import Conflict, InUse, SwarmPyError, Unavailable
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.storage.volumes.controllers import cluster_state, volumes_of
from swarmpy.pb.leases_pb2 import Handover, PlannedStop
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_move_pb2 import MOVE_KIND_FAILOVER
from swarmpy.store.transaction import Transaction


async def hand_over(ctx: ManagerContext, node_id: str, stop: PlannedStop) -> list[Handover]:
    """Act on a node's request. It can neither change nor see the volumes of other nodes."""
    handovers = []
    for volume_id in stop.volume_ids:
        handover = Handover(volume_id=volume_id)
        try:
            await ctx.write(partial(_decide, ctx, node_id, stop, volume_id))
        except SwarmPyError as error:
            handover.error = error.message
            handover.may_retry = isinstance(error, InUse | Conflict | Unavailable)
        view = ctx.store.view
        volume = view.volumes.find(volume_id)
        if volume is None or node_id not in {owner_id(volume), volume.move.source_node_id}:
            continue
        handover.volume_name, handover.is_moving = volume.spec.name, _is_leaving(volume, node_id)
        if (owner := owner_id(volume)) != node_id:
            handover.new_node = node_name(view.nodes.find(owner), owner)
        handover.error = handover.error or volume.move.error
        handovers.append(handover)
    return handovers


def _decide(
    ctx: ManagerContext, node_id: str, stop: PlannedStop, volume_id: str, tx: Transaction
) -> None:
    volume = tx.view.volumes.find(volume_id)
    if volume is None or owner_id(volume) != node_id:
        return
    move, state = volume.move, cluster_state(tx.view, ctx.now_ms)
    if volume_id in stop.begin_volume_ids and not _is_leaving(volume, node_id):
        apply_actions(tx, begin_planned(volume, state, ctx.ids.new_id())[1], ctx.ids, ctx.now_ms)
    elif move.kind == MOVE_KIND_FAILOVER and needs_source(move):
        volumes = volumes_of(tx.view, move)
        if stop.releases:
            apply_actions(tx, cancel(volumes, state), ctx.ids, ctx.now_ms)
        elif is_down(state.nodes.get(move.target_node_id)):  # the move would wait for it
            error = Unavailable("that node is down", remedy="swarmpy node ls")
            apply_actions(tx, fail(volumes, error, state), ctx.ids, ctx.now_ms)


def _is_leaving(volume: Volume, node_id: str) -> bool:
    return is_moving(volume) and volume.move.source_node_id == node_id
