"""Handlers that start and cancel moves and failovers of volumes."""

from collections.abc import Callable

from swarmpy.core.model.node import is_down
from swarmpy.core.model.standby import needs_conversion
from swarmpy.core.model.volumes import is_before_switch, is_moving
from swarmpy.core.storage.volumes.conversion import begin_conversion
from swarmpy.core.storage.volumes.failover import begin_failover
from swarmpy.core.storage.volumes.move import begin, cancel
from swarmpy.core.storage.volumes.move_plan import check_movable, plan_move
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import WrongState
from swarmpy.manager.api.lookup import find_node
from swarmpy.manager.api.volumes import find_volume
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.storage.quorum_warnings import warn_of_new_source
from swarmpy.manager.storage.volumes.controllers import cluster_state, volumes_of
from swarmpy.pb.volume_move_pb2 import (
    MOVE_KIND_CONVERSION,
    MOVE_KIND_FAILOVER,
    MOVE_PHASE_COMPLETED,
    CancelVolumeMoveRequest,
    FailoverVolumeRequest,
    MoveVolumeRequest,
    VolumeMove,
)
from swarmpy.store.transaction import Transaction


class VolumeMoves:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def move_volume(self, request: MoveVolumeRequest) -> VolumeMove:
        """Start a move. Repeating the call returns the same move, or an empty one afterwards.

        A move to the volume's own node starts its conversion, if it needs one.

        Raises:
            WrongState, InUse, AlreadyExists, CannotBePlaced: as `plan_move`.
        """
        ctx = self._ctx

        def decide(tx: Transaction) -> VolumeMove:
            view = tx.view
            row = find_volume(view, request.volume)
            check_movable(row)
            target = find_node(view, request.node) if request.node else None
            is_leaving = row.move.kind != MOVE_KIND_CONVERSION
            if is_moving(row) and (target.id == row.move.target_node_id if target else is_leaving):
                return row.move
            source_id, state = owner_id(row), cluster_state(view, ctx.now_ms)
            if target is not None and target.id == source_id and not is_moving(row):
                if needs_conversion(row):
                    move, actions = begin_conversion(row, state, ctx.ids.new_id)
                    apply_actions(tx, actions, ctx.ids, ctx.now_ms)
                    return move
                return VolumeMove(
                    volume_ids=[row.id],
                    volume_names=[row.spec.name],
                    source_node_id=source_id,
                    target_node_id=source_id,
                    source_hostname=target.description.hostname,
                    target_hostname=target.description.hostname,
                    phase=MOVE_PHASE_COMPLETED,
                )
            avoided = {source_id, *(find_node(view, node).id for node in request.avoid)}
            targets = [
                node
                for node in (view.nodes if target is None else [target])
                if node.id not in avoided
            ]
            plan = plan_move(row, targets, state, force=request.force)
            move, actions = begin(plan, ctx.ids.new_id(), state)
            apply_actions(tx, actions, ctx.ids, ctx.now_ms)
            return move

        return await self._start(decide)

    async def failover_volume(self, request: FailoverVolumeRequest) -> VolumeMove:
        """Start a failover. While that is in progress, repeating the call returns it.

        Raises:
            WrongState, InUse, AlreadyExists, CannotBePlaced: as `begin_failover`.
        """
        ctx = self._ctx

        def decide(tx: Transaction) -> VolumeMove:
            row = find_volume(tx.view, request.volume)
            is_running = is_moving(row) and row.move.kind == MOVE_KIND_FAILOVER
            # A new source can be lost before its tasks are healthy.
            is_lost = not is_before_switch(row.move) and is_down(tx.view.nodes.find(owner_id(row)))
            if is_running and not is_lost:
                return row.move
            state = cluster_state(tx.view, ctx.now_ms)
            move, actions = begin_failover(row, state, ctx.ids.new_id(), force=request.force)
            apply_actions(tx, actions, ctx.ids, ctx.now_ms)
            return move

        return await self._start(decide)

    async def _start(self, decide: Callable[[Transaction], VolumeMove]) -> VolumeMove:
        move = await self._ctx.write(decide)
        view = self._ctx.store.view
        warn_of_new_source(view, volumes_of(view, move), move.target_node_id)
        return move

    async def cancel_volume_move(self, request: CancelVolumeMoveRequest) -> VolumeMove:
        """Cancel a move that has not switched to its target yet. The tasks start on the source.

        Raises:
            WrongState: the volume is not being moved, or the move has already switched.
        """
        ctx = self._ctx

        def decide(tx: Transaction) -> str:
            row, state = find_volume(tx.view, request.volume), cluster_state(tx.view, ctx.now_ms)
            name = row.spec.name
            if not is_moving(row):
                raise WrongState(f"volume {name!r} is not being moved", remedy="swarmpy volume ls")
            if not is_before_switch(row.move):
                raise WrongState(
                    f"the move of volume {name!r} cannot be cancelled: it has switched to "
                    f"{row.move.target_hostname}, where tasks may have written to it",
                    remedy="when it has finished, move the volume back: swarmpy volume move "
                    f"{name} {row.move.source_hostname}",
                )
            apply_actions(tx, cancel(volumes_of(tx.view, row.move), state), ctx.ids, ctx.now_ms)
            return row.id

        volume_id = await ctx.write(decide)
        return ctx.store.view.volumes.get(volume_id).move
