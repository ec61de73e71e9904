"""Client methods that restore volumes from repositories."""

from collections.abc import AsyncGenerator
from contextlib import aclosing

from swarmpy.client.data.volume_moves import VolumeMoveCalls
from swarmpy.errors import WrongState, error_classes
from swarmpy.pb.backups_pb2 import CancelVolumeRestoreRequest, RestoreSnapshotRequest, VolumeRestore
from swarmpy.pb.objects_pb2 import Volume


class VolumeRestoreCalls(VolumeMoveCalls):
    """A restore is run by the leader, and continues without the client."""

    async def restore_snapshot(  # noqa: PLR0913
        self,
        ref: str,
        repository: str = "",
        *,
        snapshot_id: str = "",
        not_after_ms: int = 0,
        into: str = "",
        node: str = "",
        force: bool = False,
        wait: bool = True,
    ) -> Volume:
        """Replace a volume's data with its newest snapshot, or with the one that is selected.

        With `into`, the data goes to that volume, which is created if necessary, and `ref` may be
        the name of a volume that no longer exists. The result has the outcome in `last_restore`.
        Without `wait`, this returns once the restore has started.

        Raises:
            InUse: the volume has a backup, a restore or a move in progress.
            SwarmPyError: as `follow_volume_restore`.
        """
        request = RestoreSnapshotRequest(
            volume=ref,
            repository=repository,
            snapshot_id=snapshot_id,
            not_after_ms=not_after_ms,
            into=into,
            node=node,
            force=force,
        )
        volume = await self.connection.write(lambda c: c.RestoreSnapshot, request)
        if wait:
            async with aclosing(self.follow_volume_restore(volume)) as states:
                async for state in states:
                    volume = state
        return volume

    async def follow_volume_restore(self, volume: Volume) -> AsyncGenerator[Volume]:
        """Yield a volume whenever it changes, until the restore that it has now has succeeded.

        Raises:
            AlreadyExists: the volume is not empty, and the restore lacks `force`.
            NotFound: there is no such snapshot, or the volume was removed.
            Unavailable: no leader can be reached. The restore continues when there is one.
            SwarmPyError: the restore failed for another reason, or was cancelled.
        """
        restore_id = volume.restore.id
        async with aclosing(self._stored_volumes(volume.id, "restore")) as states:
            async for current in states:
                if current.restore.id != restore_id:
                    _raise_if_failed(current.last_restore, restore_id)
                yield current
                if current.restore.id != restore_id:
                    return

    async def cancel_volume_restore(self, ref: str) -> Volume:
        """Cancel a volume's restore from a repository. The volume keeps the data that it has.

        Raises:
            WrongState: the volume is not being restored.
            InUse: its data is being replaced right now.
        """
        request = CancelVolumeRestoreRequest(volume=ref)
        return await self.connection.write(lambda c: c.CancelVolumeRestore, request)


def _raise_if_failed(last: VolumeRestore, expected_id: str) -> None:
    if last.id != expected_id:
        raise WrongState("another operation has replaced the restore", remedy="swarmpy events")
    if last.error:
        raise error_classes().get(last.error_class, WrongState)(last.error, remedy=last.remedy)
