"""Makes one consistent backup of a volume: from a snapshot, a local copy or a command."""

import asyncio
import io
import zlib
from collections.abc import AsyncGenerator, AsyncIterator, Awaitable, Callable
from contextlib import aclosing, asynccontextmanager, suppress
from pathlib import Path
from typing import Final, NamedTuple
lazy from compression import bz2, gzip, lzma, zstd

from swarmpy.core.model.standby import is_subvolume
from swarmpy.core.model.volumes import data_kind, engine_name
from swarmpy.core.storage.backups.snapshots import OUTPUT_FILE
from swarmpy.core.storage.backups.transfers import COPY_ID, pause_limit_s
from swarmpy.core.storage.volumes.identity import mismatch
from swarmpy.errors import StorageFull, SwarmPyError, TaskRefused, TimedOut, Unavailable, WrongState
from swarmpy.interfaces import Clock, Runtime
from swarmpy.interfaces.backups import BackupEngine, Saved
from swarmpy.interfaces.volume_data import Pause, Staging
from swarmpy.pb.backups_pb2 import (
    BACKUP_PHASE_COPYING,
    BACKUP_PHASE_DONE,
    BACKUP_PHASE_UPLOADING,
    BackupProgress,
    VolumeSnapshot,
)
from swarmpy.pb.dispatcher_pb2 import ExecOutput
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_archive_pb2 import BackupJob

SILENCE_LIMIT_S: Final = 3600.0
"""How long a command may print nothing."""
STDERR_BYTES: Final = 400
SLOW_READ_S: Final = 1.5
BUFFERED_BYTES: Final = 4 << 20
"""An engine may close a command's output about 2 s after its exit, even if some is unread. A delay
within this many bytes of the end therefore fails the backup."""
EMPTY_STREAM_MAX_BYTES: Final = 512
UNBLOCKED_BYTES: Final = 1 << 19
"""Shorter output fits into the engine's buffers."""


class Captured(NamedTuple):
    """A volume's copy from the instant of a set."""

    capture_id: str
    directory: Path
    paused_s: float


def is_repository_untested(volume: Volume) -> bool:
    """Return whether to open the repository first, so that no task is paused for nothing."""
    return bool(volume.backup.error) or not volume.backup.snapshot_id


class VolumeReader:
    """Provides a volume's files from one instant, as a snapshot or as a local copy."""

    def __init__(self, volume: Volume, runtime: Runtime) -> None:
        self._volume = volume
        self._name = volume.spec.name
        self._runtime = runtime

    async def read(self, paused: Pause) -> Path:
        """Return a directory with the files as they were inside `paused()`."""
        await self.require_own_data()
        read = self._snapshot if is_subvolume(self._volume) else self._copy
        directory = await read(paused)
        await self.require_own_data()
        return directory

    async def require_own_data(self) -> None:
        if data_kind(self._volume).is_host_path:
            return
        found = await self._runtime.volume_identity(engine_name(self._volume))
        if problem := mismatch(self._volume.identity, found):
            raise WrongState(
                f"the data of volume {self._name!r} on its node {problem}",
                remedy="see swarmpy status; swarmpy volume restore brings back the last backup",
            )

    async def _snapshot(self, paused: Pause) -> Path:
        snapshots = self._runtime.volume_snapshots
        await snapshots.remove(self._volume.id, COPY_ID)  # that of an interrupted backup
        async with paused():
            await snapshots.create(self._volume, COPY_ID)
        return await snapshots.directory(self._volume.id, COPY_ID)

    async def _copy(self, paused: Pause) -> Path:
        data = self._runtime.volume_data
        try:
            return await data.mirror(self._volume, COPY_ID, paused)
        except StorageFull as error:
            with suppress(SwarmPyError):  # the tasks need the room more
                await data.discard(Staging(self._volume.id, COPY_ID))
            raise StorageFull(
                error.message,
                remedy="free space on the node, which needs room for a second copy of the volume; "
                "or back up the output of a command (backup.command)",
            ) from error


class VolumeBackup:
    def __init__(
        self, job: BackupJob, runtime: Runtime, engine: BackupEngine, clock: Clock
    ) -> None:
        self._job = job
        self._volume = job.volume
        self._name = job.volume.spec.name
        self._runtime = runtime
        self._engine = engine
        self._clock = clock
        self._received_at = clock.monotonic()
        self._at_ms = job.now_ms
        """The time of the data, on the leader's clock."""
        self._paused_s = 0.0

    async def run(
        self, report: Callable[[BackupProgress], Awaitable[None]], captured: Captured | None
    ) -> None:
        """Report each phase. The caller removes the snapshot or the copy afterwards."""
        job = self._job
        reader = VolumeReader(self._volume, self._runtime)
        if is_repository_untested(self._volume) and not job.capture_id:
            await self._engine.open(job.access)
        if job.task_id:
            await reader.require_own_data()
            await report(BackupProgress(phase=BACKUP_PHASE_UPLOADING))
            self._mark_time()
            saved = await self._engine.backup_stream(
                job.access, OUTPUT_FILE, self._command_output, job.tags, self._at_ms
            )
        else:
            if job.capture_id:
                directory = self._use(captured)
            else:
                await report(BackupProgress(phase=BACKUP_PHASE_COPYING))
                directory = await reader.read(self._paused)
            await report(BackupProgress(phase=BACKUP_PHASE_UPLOADING))
            saved = await self._engine.backup(job.access, directory, job.tags, self._at_ms)
        await report(self._result(saved))

    def _use(self, captured: Captured | None) -> Path:
        if captured is None or captured.capture_id != self._job.capture_id:
            raise Unavailable(f"the node no longer has the set's copy of volume {self._name!r}")
        self._paused_s = captured.paused_s
        return captured.directory

    def _result(self, saved: Saved) -> BackupProgress:
        return BackupProgress(
            phase=BACKUP_PHASE_DONE,
            snapshot=VolumeSnapshot(id=saved.snapshot_id, at_ms=self._at_ms),
            data_bytes=saved.data_bytes,
            added_bytes=saved.added_bytes,
            paused_s=self._paused_s,
            is_on_same_host=saved.is_on_same_host,
        )

    def _mark_time(self) -> None:
        self._at_ms = self._job.now_ms + int((self._clock.monotonic() - self._received_at) * 1000)

    @asynccontextmanager
    async def _paused(self) -> AsyncIterator[None]:
        if is_subvolume(self._volume):  # its snapshot is atomic
            self._mark_time()
            yield
            return
        limit_s = pause_limit_s(self._volume.spec.backup)
        try:
            async with self._runtime.paused([self._volume], limit_s):
                self._mark_time()
                started_at = self._clock.monotonic()
                yield
                self._paused_s = self._clock.monotonic() - started_at
        except TimedOut as error:
            raise TimedOut(
                f"copying the last changes of volume {self._name!r} needs a longer pause than "
                f"{limit_s:g} s, so its containers were resumed",
                remedy="raise backup.pause_limit; or avoid the pause with backup.command, or with "
                "standby, which gives the volume snapshots",
            ) from error

    async def _command_output(self) -> AsyncGenerator[bytes]:
        """Yield the command's stdout. Raises unless it succeeds and all of that was read."""
        job, argv = self._job, list(self._volume.spec.backup.command.args)
        what = f"the backup command of volume {self._name!r}"
        last, stderr, size, size_at_delay = ExecOutput(), b"", 0, None
        head = b""
        await self._runtime.resumed(job.task_id)
        outputs = self._runtime.exec(
            job.task_id, argv, None, False, job.container, kill_on_close=True
        )
        try:
            async with aclosing(outputs):
                while not last.exited:
                    async with asyncio.timeout(SILENCE_LIMIT_S):
                        last = await anext(outputs, ExecOutput(exited=True, exit_code=-1))
                    stderr = (stderr + last.stderr)[-STDERR_BYTES:]
                    head += last.stdout[: EMPTY_STREAM_MAX_BYTES - len(head)]
                    size, read_at = size + len(last.stdout), self._clock.monotonic()
                    yield last.stdout
                    if self._clock.monotonic() - read_at > SLOW_READ_S:
                        size_at_delay = size
        except TimeoutError:
            raise TimedOut(f"{what} printed nothing for {SILENCE_LIMIT_S:g} s") from None
        except TaskRefused as error:
            raise TaskRefused(
                f"{what} did not start: {error.message}", remedy="correct backup.command"
            ) from error
        if outcome := _failure(last.exit_code, size, head):
            raise WrongState(
                f"{what} {outcome}" + (f": {_printable(stderr)}" if stderr.strip() else ""),
                remedy="check backup.command, which must write the backup to its stdout; leave out "
                "a pipe to a compressor, which hides errors, because the repository compresses",
            )
        if size_at_delay is not None and UNBLOCKED_BYTES < size < size_at_delay + BUFFERED_BYTES:
            raise WrongState(
                f"the output of {what} may be incomplete, because the node was too slow to read it",
                remedy="try again; check the load of the node's disk",
            )


def _failure(exit_code: int, size: int, head: bytes) -> str:
    """Return how a command has failed, or "". `head` is the start of its output."""
    if exit_code:
        return f"exited with {exit_code}"
    if not size:
        return "printed nothing"
    if size == len(head) and _is_empty_stream(head):
        return "printed an empty compressed stream"
    return ""


def _is_empty_stream(data: bytes) -> bool:
    """Only the first byte is read, because a few hundred can expand to gigabytes."""
    for module in (gzip, bz2, lzma, zstd):
        errors = (OSError, EOFError, zlib.error, lzma.LZMAError, zstd.ZstdError)
        with suppress(*errors), module.open(io.BytesIO(data)) as stream:
            return not stream.read(1)
    return False


def _printable(data: bytes) -> str:
    text = " ".join(data.decode(errors="replace").split())
    return "".join(filter(str.isprintable, text))
