"""The node's side of `volume backup` and `volume restore`.

    export   leader:  Start        go
             node:           ready     data... end Summary

    import   leader:  Start        data... end          go
             node:           ready              Summary     identity

    download leader:  Start                     go
             node:           ready     Summary     identity

`Start` and `Summary` are protobuf messages, `identity` is that of the restored volume, and the
other signals are empty frames. The leader sends `go` once the volume's tasks have stopped.
"""

import asyncio
from contextlib import suppress
from functools import partial

import structlog

from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.model.volumes import data_kind, engine_name
from swarmpy.core.storage.backups.snapshots import Snapshot
from swarmpy.core.storage.volumes.archive import DOWNLOAD, EXPORT, IMPORT, RESTORE_PREFIX
from swarmpy.errors import AlreadyExists, InUse, SwarmPyError, Unavailable
from swarmpy.interfaces import Clock, Runtime
from swarmpy.interfaces.backups import BackupEngineFactory, no_backup_engine
from swarmpy.interfaces.transfer import Transfers, TransferStream
from swarmpy.interfaces.volume_data import CopyResult, Staging
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_archive_pb2 import VolumeArchiveStart, VolumeArchiveSummary

log = structlog.get_logger()

CLEANUP_RETRY_S = 30.0
UNMOUNT_CHECKS, UNMOUNT_CHECK_S = 20, 0.25
"""The sandbox of a pod can keep a volume mounted for a moment after its task has ended."""


class VolumeArchives:
    """Serves exports, imports and downloads, and removes the staging copies that they leave."""

    def __init__(
        self,
        runtime: Runtime,
        transfers: Transfers,
        clock: Clock,
        backup_engine: BackupEngineFactory = no_backup_engine,
    ) -> None:
        self._backup_engine = backup_engine
        self._runtime = runtime
        self._clock = clock
        self._active: set[Staging] = set()
        self._cleanup_due = asyncio.Event()
        transfers.serve(EXPORT, self._export)
        transfers.serve(IMPORT, self._import)
        transfers.serve(DOWNLOAD, self._import)

    async def run(self) -> None:
        """Clean up now, and after each import that could not do so itself."""
        data = self._runtime.volume_data
        while True:
            self._cleanup_due.clear()
            try:
                for staging in await data.staged():
                    if staging.id.startswith(RESTORE_PREFIX) and staging not in self._active:
                        await data.discard(staging)
            except (SwarmPyError, OSError) as error:
                log.info("restore_cleanup_failed", error=str(error))
                await self._clock.sleep(CLEANUP_RETRY_S)
            else:
                await self._cleanup_due.wait()

    async def _export(self, stream: TransferStream, _subject: str) -> None:
        data, start = self._runtime.volume_data, VolumeArchiveStart.FromString(await _next(stream))
        await data.has_data(start.volume)  # refuses an unsupported volume before its tasks stop
        await stream.send(b"")
        await _next(stream)
        if not start.live:
            await self._require_unmounted(start.volume, ", or use --live")
        result = await data.export_archive(start.volume, stream)
        await stream.send(b"")
        await stream.send(_summary(result))

    async def _import(self, stream: TransferStream, _subject: str) -> None:
        start = VolumeArchiveStart.FromString(await _next(stream))
        staging = Staging(start.volume.id, start.staging_id)
        await self._require_replaceable(start)
        self._active.add(staging)
        failure = None
        try:
            try:
                await self._restore(start, stream)
            except SwarmPyError as error:
                failure = error
            # A cancellation leaves this to `run`, because it must not delay the next session.
            with suppress(SwarmPyError):
                await self._runtime.volume_data.discard(staging)
        finally:
            self._active.discard(staging)
            self._cleanup_due.set()
        if failure is not None:
            raise failure

    async def _restore(self, start: VolumeArchiveStart, stream: TransferStream) -> None:
        data, volume = self._runtime.volume_data, start.volume
        await stream.send(b"")
        if start.HasField("source"):
            await self._download(start, stream)
        else:
            result = await data.import_archive(volume, start.staging_id, _UntilEmptyFrame(stream))
            await stream.send(_summary(result))
            await _next(stream)
        await self._require_unmounted(volume, "")
        await self._require_replaceable(start)
        await data.commit(volume, start.staging_id)
        log.info("volume_restored", volume=volume.spec.name)
        is_path = data_kind(volume).is_host_path
        identity = "" if is_path else await self._runtime.volume_identity(engine_name(volume))
        await stream.send(identity.encode())

    async def _download(self, start: VolumeArchiveStart, stream: TransferStream) -> None:
        """Return at the leader's `go`. If the leader cancels before that, restic is ended."""
        source = start.source
        snapshot = Snapshot(source.snapshot_id, 0, dict(source.tags))
        write = partial(self._backup_engine().restore, source.access, snapshot)
        async with raising_first_error() as group:
            group.create_task(_next(stream))
            await self._runtime.volume_data.fill(start.volume, start.staging_id, write)
            await stream.send(_summary(CopyResult()))

    async def _require_replaceable(self, start: VolumeArchiveStart) -> None:
        if await self._runtime.volume_data.has_data(start.volume) and not start.force:
            raise AlreadyExists(
                f"volume {start.volume.spec.name!r} is not empty",
                remedy="restore into a new volume, or add --force to replace all of its data",
            )

    async def _require_unmounted(self, volume: Volume, alternative: str) -> None:
        for _ in range(UNMOUNT_CHECKS):
            if not await self._runtime.volume_data.in_use(volume):
                return
            await self._clock.sleep(UNMOUNT_CHECK_S)
        raise InUse(
            f"volume {volume.spec.name!r} is mounted by a container that the swarm cannot stop",
            remedy=f"find it with docker ps on the volume's node and stop it{alternative}",
        )


class _UntilEmptyFrame:
    """The part of a stream that carries the archive."""

    def __init__(self, stream: TransferStream) -> None:
        self._stream = stream
        self.send, self.end = stream.send, stream.end

    async def receive(self) -> bytes | None:
        return await _next(self._stream) or None


async def _next(stream: TransferStream) -> bytes:
    frame = await stream.receive()
    if frame is None:
        raise Unavailable("the leader cancelled the transfer")
    return frame


def _summary(result: CopyResult) -> bytes:
    return VolumeArchiveSummary(
        entries=result.entries, data_bytes=result.data_bytes, warnings=result.warnings
    ).SerializeToString()
