"""Serves the streams of core/storage/backups/transfers.py, and removes what backups leave here."""

import asyncio
from collections.abc import AsyncIterator, Mapping
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from typing import TYPE_CHECKING, Final
from weakref import WeakValueDictionary

import structlog

from swarmpy.agent.tasks.dependencies import DependencyCache
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import data_kind
from swarmpy.core.storage.backups import transfers as kinds
from swarmpy.core.storage.backups.transfers import COPY_ID
from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.interfaces import Clock, Runtime
from swarmpy.interfaces.backups import BackupEngineFactory
from swarmpy.interfaces.transfer import Transfers, TransferStream
from swarmpy.interfaces.volume_data import Staging
from swarmpy.pb.backups_pb2 import RepositoryAccess
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_archive_pb2 import BackupJob, CaptureJob

if TYPE_CHECKING:
    from swarmpy.agent.storage.backups.job import Captured

log = structlog.get_logger()

CLEANUP_S: Final = 10.0
PATH_COPY_S: Final = 26 * 3600.0
"""How long the local copy of a host path is kept for its next backup. No assignment has its row."""


class NodeBackups:
    def __init__(
        self, runtime: Runtime, engine: BackupEngineFactory, transfers: Transfers, clock: Clock
    ) -> None:
        self._runtime = runtime
        self._engine = engine
        self._clock = clock
        self._locks: WeakValueDictionary[str, asyncio.Lock] = WeakValueDictionary()
        """By volume id. A backup that the leader has abandoned ends before the next one begins."""
        self._copies: set[str] = set()
        self._snapshots: set[str] = set()
        """The ids of the volumes that may have a staging copy, and a snapshot, with COPY_ID."""
        self._kept_until_s: dict[str, float] = {}
        self._captured: dict[str, Captured] = {}
        """By volume id: the copies of sets that await their upload."""
        self._cleanup_due = asyncio.Event()
        transfers.serve(kinds.BACKUP, self._back_up)
        transfers.serve(kinds.CAPTURE, self._capture)
        transfers.serve(kinds.OPEN, self._open)

    async def run(self, dependencies: DependencyCache, has_assignments: asyncio.Event) -> None:
        """Remove snapshots after use, and local copies that no schedule needs. Idle without any."""
        await has_assignments.wait()
        self._snapshots.update(
            key for key, row in dependencies.volumes.items() if is_subvolume(row)
        )
        is_listed = False
        while True:
            self._cleanup_due.clear()
            with suppress(SwarmPyError, OSError):
                if not is_listed:
                    staged = await self._runtime.volume_data.staged()
                    self._copies.update(item.volume_id for item in staged if item.id == COPY_ID)
                    is_listed = True
            for volume_id in sorted(self._copies | self._snapshots):
                await self._clean(volume_id, dependencies.volumes)
            is_idle = is_listed and not self._copies and not self._snapshots
            with suppress(TimeoutError):
                async with asyncio.timeout(None if is_idle else CLEANUP_S):
                    await self._cleanup_due.wait()

    async def _clean(self, volume_id: str, assigned: Mapping[str, Volume]) -> None:
        lock = self._locks.setdefault(volume_id, asyncio.Lock())
        is_in_use = lock.locked() or volume_id in self._captured
        if is_in_use or self._clock.monotonic() < self._kept_until_s.get(volume_id, 0):
            return
        try:
            async with lock:
                if volume_id in self._copies and not _keeps_copy(assigned.get(volume_id)):
                    await self._runtime.volume_data.discard(Staging(volume_id, COPY_ID))
                    self._copies.discard(volume_id)
                if volume_id in self._snapshots:
                    await self._runtime.volume_snapshots.remove(volume_id, COPY_ID)
                    self._snapshots.discard(volume_id)
        except (SwarmPyError, OSError) as error:
            log.info("backup_copy_not_removed", volume=volume_id, error=str(error))

    async def _open(self, stream: TransferStream, _subject: str) -> None:
        await self._engine().open(RepositoryAccess.FromString(await stream.receive() or b""))

    async def _back_up(self, stream: TransferStream, _volume_id: str) -> None:
        from swarmpy.agent.storage.backups.job import VolumeBackup  # noqa: PLC0415

        async def watch_leader() -> None:
            await stream.receive()
            raise Unavailable("the leader has abandoned the backup")

        if (frame := await stream.receive()) is None:
            return
        job = BackupJob.FromString(frame)
        backup = VolumeBackup(job, self._runtime, self._engine(), self._clock)
        async with raising_first_error() as group:
            watching = group.create_task(watch_leader())
            async with self._reading(job.volume) as captured:
                await backup.run(lambda step: stream.send(step.SerializeToString()), captured)
            watching.cancel()

    async def _capture(self, stream: TransferStream, capture_id: str) -> None:
        """Copy the volumes, and keep the copies for their uploads until the stream ends."""
        from swarmpy.agent.storage.backups.capture import NodeCapture  # noqa: PLC0415

        if (frame := await stream.receive()) is None:
            return
        job = CaptureJob.FromString(frame)
        capture = NodeCapture(job, stream, self._runtime, self._clock)
        try:
            async with AsyncExitStack() as locks:
                for volume in sorted(job.volumes, key=lambda row: row.id):
                    await locks.enter_async_context(self._reading(volume))
                self._captured.update(await capture.run(self._engine()))
            await capture.report_success()
            while await stream.receive() is not None:
                pass
        finally:
            for volume_id, captured in list(self._captured.items()):
                if captured.capture_id == capture_id:
                    del self._captured[volume_id]
            self._cleanup_due.set()

    @asynccontextmanager
    async def _reading(self, volume: Volume) -> AsyncIterator[Captured | None]:
        """Lock a volume's copy. Yield what a capture has left there, which the block may change."""
        if data_kind(volume).is_host_path and _keeps_copy(volume):
            self._kept_until_s[volume.id] = self._clock.monotonic() + PATH_COPY_S
        try:
            async with self._locks.setdefault(volume.id, asyncio.Lock()):
                if not volume.spec.backup.HasField("command"):
                    (self._snapshots if is_subvolume(volume) else self._copies).add(volume.id)
                yield self._captured.pop(volume.id, None)
        finally:
            self._cleanup_due.set()


def _keeps_copy(volume: Volume | None) -> bool:
    """Return whether the schedule will update the volume's local copy again."""
    if volume is None or volume.removing or is_subvolume(volume):
        return False
    return volume.spec.HasField("backup") and not volume.spec.backup.HasField("command")
