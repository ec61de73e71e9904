"""Client methods for restic repositories, and for the snapshots of volumes in them."""

from collections.abc import Callable, Mapping
from contextlib import aclosing

from swarmpy.client.api.calls import Calls
from swarmpy.errors import OutcomeUnknown, Unavailable
from swarmpy.pb.backups_pb2 import (
    BACKUP_PHASE_DONE,
    AddRepositoryRequest,
    AddRepositoryResponse,
    BackupProgress,
    ListRepositoriesRequest,
    ListVolumeSnapshotsRequest,
    ListVolumeSnapshotsResponse,
    RemoveRepositoryRequest,
    Repository,
    RepositoryAccess,
    SnapshotVolumeRequest,
    VerifyRepositoryRequest,
)
from swarmpy.pb.restore_points_pb2 import BackupStackRequest, ListRestorePointsRequest, RestorePoint

STORAGE_S = 600.0
"""How much longer a call may take that waits for a repository's storage."""
CHECK_S = 7 * 86400.0


class BackupCalls(Calls):
    """An empty `repository` is the one that the volume uses, or else the default one."""

    async def add_repository(  # noqa: PLR0913
        self,
        name: str,
        location: str,
        password: str,
        *,
        environment: Mapping[str, str] | None = None,
        default: bool = False,
        node_credentials: bool = False,
        state_schedule: str = "",
        new_recovery_key: bool = False,
        append_only: bool | None = None,
    ) -> AddRepositoryResponse:
        """Add a restic repository, creating it if the location has none.

        With a known name, it replaces that repository's credentials. `environment` has the
        storage's keys, which S3 needs unless the nodes have their own (`node_credentials`).
        The swarm's state is backed up to it hourly, or by `state_schedule`, which may be "off".
        Only the call that creates the recovery key returns it. With `append_only`, no snapshot
        expires; None keeps that setting.

        Raises:
            WrongState, TimedOut: the password is wrong, or the storage refuses or is unreachable.
        """
        request = AddRepositoryRequest(
            repository=name,
            access=RepositoryAccess(location=location, password=password, environment=environment),
            make_default=default,
            node_credentials=node_credentials,
            state_schedule=state_schedule,
            new_recovery_key=new_recovery_key,
            append_only=append_only,
        )
        return await self.connection.write(lambda c: c.AddRepository, request, extra_s=STORAGE_S)

    async def repositories(self) -> list[Repository]:
        """List the repositories, without their credentials."""
        request = ListRepositoriesRequest()
        response = await self.connection.read(lambda c: c.ListRepositories, request)
        return list(response.repositories)

    async def check_repository(self, name: str = "", *, read_data: bool = False) -> Repository:
        """Verify a repository's structure, and with `read_data` all of its data.

        Raises:
            StorageCorrupt: it is damaged.
            WrongState: the leader, or a node that uses it, cannot open it.
        """
        request = VerifyRepositoryRequest(repository=name, read_data=read_data)
        return await self.connection.write(lambda c: c.VerifyRepository, request, extra_s=CHECK_S)

    async def remove_repository(self, name: str, *, force: bool = False) -> None:
        """Forget a repository, and keep its data. Raises InUse if volumes use it."""
        request = RemoveRepositoryRequest(repository=name, force=force)
        await self.connection.write(lambda c: c.RemoveRepository, request)

    async def snapshot_volume(
        self,
        ref: str,
        repository: str = "",
        *,
        on_progress: Callable[[BackupProgress], None] | None = None,
    ) -> BackupProgress:
        """Back up a volume to a repository now, and return the result. No task is restarted.

        Raises:
            InUse: the volume is being moved, restored or removed.
            StorageFull: the repository is full, or the node has no room for a local copy.
            TimedOut: the containers would have to be paused for longer than their limit.
            OutcomeUnknown: the leader was lost meanwhile.
        """
        request = SnapshotVolumeRequest(volume=ref, repository=repository)
        steps, has_started = self.connection.stream(lambda c: c.SnapshotVolume, request), False
        try:
            async with aclosing(steps):
                async for progress in steps:
                    if progress.phase == BACKUP_PHASE_DONE:
                        return progress
                    has_started = True
                    if on_progress is not None:
                        on_progress(progress)
        except Unavailable:
            if not has_started:
                raise
        raise OutcomeUnknown(
            f"lost the leader during the backup of volume {ref!r}; earlier snapshots are unchanged",
            remedy=f"repeat the command, unless swarmpy volume snapshots {ref} lists the new one",
        )

    async def volume_snapshots(self, ref: str, repository: str = "") -> ListVolumeSnapshotsResponse:
        """List a volume's snapshots, including those of earlier volumes with its name."""
        request = ListVolumeSnapshotsRequest(volume=ref, repository=repository)
        return await self.connection.read(
            lambda c: c.ListVolumeSnapshots, request, extra_s=STORAGE_S
        )

    async def backup_stack(self, stack: str) -> RestorePoint:
        """Make a restore point: a backup of a stack's data from one instant. No task is restarted.

        If that fails, each volume is backed up separately, and the error names those that were.

        Raises:
            InUse: one of its volumes is being moved, restored or removed.
            TimedOut: the containers would have to be paused for longer than their limit.
            WrongState: the stack has no such data, or a node or the repository is unavailable.
        """
        request = BackupStackRequest(stack=stack)
        return await self.connection.write(lambda c: c.BackupStack, request, extra_s=CHECK_S)

    async def restore_points(self, stack: str) -> list[RestorePoint]:
        """List a stack's restore points, oldest first, with those of earlier stacks of its name."""
        request = ListRestorePointsRequest(stack=stack)
        response = await self.connection.read(
            lambda c: c.ListRestorePoints, request, extra_s=STORAGE_S
        )
        return list(response.points)
