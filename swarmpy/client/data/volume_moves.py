"""Client methods that move volumes between nodes."""

from collections.abc import AsyncGenerator, Sequence
from contextlib import aclosing

from swarmpy.client.api.streams import StreamCalls
from swarmpy.client.data.volumes import VolumeCalls
from swarmpy.errors import Unavailable, WrongState, error_classes
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_move_pb2 import (
    MOVE_PHASE_CANCELLED,
    MOVE_PHASE_COMPLETED,
    MOVE_PHASE_FAILED,
    CancelVolumeMoveRequest,
    FailoverVolumeRequest,
    MoveVolumeRequest,
    VolumeMove,
)


class VolumeMoveCalls(VolumeCalls, StreamCalls):
    """A move is run by the leader, and continues without the client."""

    async def move_volume(
        self,
        ref: str,
        node: str = "",
        *,
        avoid: Sequence[str] = (),
        force: bool = False,
        wait: bool = True,
    ) -> VolumeMove:
        """Move a volume, its tasks and their other volumes to another node.

        Without `node`, the leader chooses one that is not in `avoid`. `force` allows the move
        although a task would start with an empty node-scoped volume. Without `wait`, this returns
        once the move has started. If the volume is already on the node, the result is a completed
        move without an ID.

        Raises:
            CannotBePlaced: the node cannot run the volume's tasks.
            AlreadyExists: the node already has data of the volume.
            InUse: the volume has a backup, a restore or another move in progress.
            WrongState: this kind of volume cannot be moved, or its node is not ready.
            SwarmPyError: as `follow_volume_move`.
        """
        request = MoveVolumeRequest(volume=ref, node=node, avoid=avoid, force=force)
        move = await self.connection.write(lambda c: c.MoveVolume, request)
        return await self._outcome(move) if wait else move

    async def failover_volume(
        self, ref: str, *, force: bool = False, wait: bool = True
    ) -> VolumeMove:
        """Start a volume's tasks on its standby node.

        If the volume's node is ready, nothing is lost. Otherwise the result's `snapshot_at_ms` is
        the time of the copy that is used. `force` confirms that an unreachable node without a lease
        is off. Without `wait`, this returns once the failover has started.

        Raises:
            WrongState: there is no usable standby copy, or the failover needs `force`.
            CannotBePlaced: the standby node cannot run the volume's tasks.
            InUse: the volume has a restore or another move in progress.
            SwarmPyError: as `follow_volume_move`.
        """
        request = FailoverVolumeRequest(volume=ref, force=force)
        move = await self.connection.write(lambda c: c.FailoverVolume, request)
        return await self._outcome(move) if wait else move

    async def _outcome(self, move: VolumeMove) -> VolumeMove:
        async with aclosing(self.follow_volume_move(move)) as states:
            async for state in states:
                move = state
        return move

    async def follow_volume_move(self, move: VolumeMove) -> AsyncGenerator[VolumeMove]:
        """Yield a move's state whenever it changes, until it has completed.

        Raises:
            StorageFull: the target's disk is full.
            Unhealthy: the volume has moved, but its tasks do not become healthy.
            NotFound: the volume was removed.
            Unavailable: no leader can be reached. The move continues when there is one.
            SwarmPyError: the move failed for another reason, or was cancelled.
        """
        yield move
        if move.phase == MOVE_PHASE_COMPLETED:
            return
        async with aclosing(self._stored_volumes(move.volume_ids[0], "move")) as states:
            async for volume in states:
                current = volume.move
                _raise_if_failed(current, move.id)
                if current != move:
                    yield (move := current)
                if move.phase == MOVE_PHASE_COMPLETED:
                    return

    async def _stored_volumes(self, volume_id: str, operation: str) -> AsyncGenerator[Volume]:
        """Yield a volume now, and after each change. `operation` is a noun such as "move"."""
        try:
            async with aclosing(self.watch(("volumes",))) as batches:
                async for changes in batches:
                    changed = [row.id for row in changes.rows if isinstance(row, Volume)]
                    removed = [row.id for row in changes.removed]
                    if changes.resync or volume_id in changed or volume_id in removed:
                        # A watch may lag behind the leader, and a read does not.
                        yield (await self.volume(volume_id)).volume
        except Unavailable as error:
            raise Unavailable(
                f"cannot follow the {operation}: {error.message}",
                remedy="it continues once the swarm has a leader; repeat the command to follow it",
            ) from error

    async def cancel_volume_move(self, ref: str) -> VolumeMove:
        """Cancel a volume's move. Its tasks run on the source again.

        Raises:
            WrongState: the volume is not being moved, or has already switched to the target.
        """
        request = CancelVolumeMoveRequest(volume=ref)
        return await self.connection.write(lambda c: c.CancelVolumeMove, request)


def _raise_if_failed(move: VolumeMove, expected_id: str) -> None:
    if move.id != expected_id:
        raise WrongState(
            f"the move of {', '.join(move.volume_names)} has ended, and another one has begun",
            remedy="swarmpy events shows its outcome",
        )
    if move.phase in {MOVE_PHASE_FAILED, MOVE_PHASE_CANCELLED}:
        raise error_classes().get(move.error_class, WrongState)(move.error, remedy=move.remedy)
