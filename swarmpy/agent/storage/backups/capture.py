"""Copies this node's members of a set within one pause.

manager/storage/restore_points/README.md has the protocol.
"""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final, NoReturn

from swarmpy.agent.storage.backups.job import Captured, VolumeReader, is_repository_untested
from swarmpy.concurrency.task_group import raising_first_error
from swarmpy.core.model.standby import is_subvolume
from swarmpy.errors import Unavailable
from swarmpy.interfaces import Clock, Runtime
from swarmpy.interfaces.backups import BackupEngine
from swarmpy.interfaces.transfer import TransferStream
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_archive_pb2 import (
    CAPTURE_STEP_COPIED,
    CAPTURE_STEP_PAUSED,
    CAPTURE_STEP_PREPARED,
    CAPTURE_STEP_READY,
    CaptureJob,
    CaptureProgress,
    CaptureStep,
)

READY_WAIT_S: Final = 75.0
"""How long starts and stops of the tasks may wait for the other nodes to become ready. A node can
itself wait a minute for a health check."""


class NodeCapture:
    def __init__(
        self, job: CaptureJob, stream: TransferStream, runtime: Runtime, clock: Clock
    ) -> None:
        self._job = job
        self._stream = stream
        self._runtime = runtime
        self._clock = clock
        self._confirmed = {step: asyncio.Event() for step in CaptureStep.values()}
        self._prepared = asyncio.Semaphore(0)
        self._copied = asyncio.Semaphore(0)
        """Each volume releases these two once: before and after its last pass."""
        self._has_paused = asyncio.Event()
        self._has_resumed = asyncio.Event()
        self._paused_s = 0.0
        # A single snapshot is atomic.
        self._needs_pause = job.set_size > 1 or not is_subvolume(job.volumes[0])

    async def run(self, engine: BackupEngine) -> dict[str, Captured]:
        """Return the copies by volume id. Their pause has overlapped those of all other nodes."""
        copies = {}
        async with raising_first_error() as group:
            listening = group.create_task(self._listen())
            if any(map(is_repository_untested, self._job.volumes)):
                await engine.open(self._job.access)
            # One at a time, so that each checks the space that the others have left. The busiest
            # comes last, because what changes after its turn is copied during the pause.
            for volume in sorted(self._job.volumes, key=lambda row: row.backup.added_bytes):
                copies[volume.id] = group.create_task(self._copy(volume))
                await self._prepared.acquire()
            await self._barrier(CAPTURE_STEP_PREPARED)
            await self._finish_copies()
            listening.cancel()
        return {volume_id: task.result() for volume_id, task in copies.items()}

    async def report_success(self) -> None:
        report = CaptureProgress(step=CAPTURE_STEP_COPIED, paused_s=self._paused_s)
        await self._stream.send(report.SerializeToString())

    async def _finish_copies(self) -> None:
        volumes = self._job.volumes
        paused = volumes if self._needs_pause else ()
        limit_s = self._job.pause_limit_s
        async with self._runtime.paused(paused, limit_s, self._wait_until_all_are_ready):
            started_at = self._clock.monotonic()
            self._has_paused.set()
            # The answer arrives within this pause, and was sent after all other pauses had begun.
            await self._barrier(CAPTURE_STEP_PAUSED)
            for _ in volumes:
                await self._copied.acquire()
            self._paused_s = self._pause_since(started_at)
        self._has_resumed.set()

    async def _copy(self, volume: Volume) -> Captured:
        paused_s = 0.0

        @asynccontextmanager
        async def shared_pause() -> AsyncIterator[None]:
            nonlocal paused_s
            self._prepared.release()
            await self._has_paused.wait()
            started_at = self._clock.monotonic()
            yield
            paused_s = self._pause_since(started_at)
            self._copied.release()
            await self._has_resumed.wait()  # flushing this copy would slow down the others

        directory = await VolumeReader(volume, self._runtime).read(shared_pause)
        return Captured(self._job.id, directory, paused_s)

    def _pause_since(self, started_at: float) -> float:
        return self._clock.monotonic() - started_at if self._needs_pause else 0.0

    async def _wait_until_all_are_ready(self) -> None:
        try:
            async with asyncio.timeout(READY_WAIT_S):
                await self._barrier(CAPTURE_STEP_READY)
        except TimeoutError:
            raise Unavailable(
                f"the other nodes were not ready to pause within {READY_WAIT_S:g} s",
                remedy="try again when no task of the stack is starting or stopping",
            ) from None

    async def _barrier(self, step: CaptureStep.ValueType) -> None:
        """Report a step, and wait until all nodes have reached it."""
        await self._stream.send(CaptureProgress(step=step).SerializeToString())
        await self._confirmed[step].wait()

    async def _listen(self) -> NoReturn:
        while (frame := await self._stream.receive()) is not None:
            self._confirmed[CaptureProgress.FromString(frame).step].set()
        raise Unavailable("the leader has abandoned the backup")
