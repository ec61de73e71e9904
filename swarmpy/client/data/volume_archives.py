"""Client methods that back up and restore the data of volumes."""

import asyncio
import concurrent.futures
import errno
import os
import threading
from collections.abc import AsyncIterator, Awaitable, Callable, Iterator
from contextlib import aclosing, asynccontextmanager, contextmanager, suppress
from functools import partial
from pathlib import Path
from typing import BinaryIO

from swarmpy.client.api.calls import Calls
from swarmpy.client.volume_archives import (
    ArchiveProgress,
    BackupDownload,
    BackupListing,
    File,
    OnProgress,
)
from swarmpy.errors import InvalidInput, StorageCorrupt, StorageFull, SwarmPyError, Unavailable
from swarmpy.pb.backup_files_pb2 import VolumeFile, VolumeFileQuery
from swarmpy.pb.backups_pb2 import BackupOutputChunk, DownloadBackupOutputRequest, VolumeSnapshot
from swarmpy.pb.volume_archive_pb2 import (
    VOLUME_ARCHIVE_PHASE_COPYING,
    VOLUME_ARCHIVE_PHASE_DONE,
    VOLUME_ARCHIVE_PHASE_FAILED,
    VOLUME_ARCHIVE_PHASE_STOPPING,
    BackupVolumeRequest,
    RestoreVolumeFrame,
    VolumeArchiveSummary,
)

CHUNK_BYTES = 1 << 20


class VolumeArchiveCalls(Calls):
    """`file` is a path or an open binary file. `node` is needed for a volume on several nodes."""

    async def backup_volume(
        self,
        ref: str,
        file: File,
        *,
        live: bool = False,
        node: str = "",
        on_progress: OnProgress | None = None,
    ) -> VolumeArchiveSummary:
        """Write a volume's data to a tar archive, and verify its checksum.

        The volume's tasks are stopped for the copy and then replaced, unless `live` is set. A path
        is created or replaced only if the backup succeeds.

        Raises:
            InUse: another backup, restore or move of the volume is in progress.
            WrongState: the volume has no data, is not a local directory, or its node is down.
            StorageFull: the file's disk is full.
        """
        from swarmpy.core.storage.volumes.archive import ArchiveVerifier  # noqa: PLC0415

        request = BackupVolumeRequest(volume=ref, node=node, live=live)
        report, verifier, size = on_progress or _ignore, ArchiveVerifier(), 0
        summary = None
        async with (
            _output(file) as output,
            aclosing(self.connection.stream(lambda c: c.BackupVolume, request)) as events,
        ):

            def write(data: bytes) -> None:
                verifier.update(data)
                _write_all(output, data)

            async for event in events:
                if data := event.data:
                    with _file_errors("write", file):
                        await _in_thread(partial(write, data))
                    size += len(data)
                if event.phase == VOLUME_ARCHIVE_PHASE_DONE:
                    summary = event.summary
                else:
                    report(ArchiveProgress(size, tuple(event.tasks)))
            if summary is None or not verifier.is_complete:
                raise StorageCorrupt(
                    f"the archive of volume {ref!r} does not match its checksum",
                    remedy="repeat the command",
                )
        return summary

    async def download_backup_output(
        self,
        ref: str,
        file: File,
        *,
        repository: str = "",
        snapshot_id: str = "",
        not_after_ms: int = 0,
    ) -> VolumeSnapshot:
        """Write what a volume's backup command has printed, and return the snapshot that had it.

        The snapshot is selected as in `restore_snapshot`, and the volume need not exist any more.
        A path is created or replaced only if the download succeeds.

        Raises:
            NotFound: there is no such snapshot, or it has the volume's files.
            StorageFull: the file's disk is full.
        """
        request = DownloadBackupOutputRequest(
            volume=ref, repository=repository, snapshot_id=snapshot_id, not_after_ms=not_after_ms
        )
        return await self._download_to_file(request, file)

    async def backup_files(
        self,
        ref: str,
        path: str | bytes = "",
        *,
        repository: str = "",
        snapshot_id: str = "",
        not_after_ms: int = 0,
    ) -> BackupListing:
        """List a directory in a volume's backup, or one file. `path` starts at the volume's root.

        The snapshot is selected as in `restore_snapshot`, and the volume need not exist any more.

        Raises:
            NotFound: there is no such snapshot, or it does not have the path.
        """
        request = DownloadBackupOutputRequest(
            volume=ref,
            repository=repository,
            snapshot_id=snapshot_id,
            not_after_ms=not_after_ms,
            files=VolumeFileQuery(path=_backup_path(path), list=True),
        )
        files: list[VolumeFile] = []

        async def receive(chunk: BackupOutputChunk) -> None:
            files.extend(chunk.files)

        return BackupListing(await self._download(request, receive), files)

    async def download_backup_file(
        self,
        ref: str,
        path: str | bytes,
        destination: File,
        *,
        repository: str = "",
        snapshot_id: str = "",
        not_after_ms: int = 0,
    ) -> BackupDownload:
        """Download a file or directory from the backup that `backup_files` lists.

        `destination` is a new name, a directory to put it in, or an open file, which gets a
        directory as a tar archive. Nothing is replaced, and the name appears only on success.

        Raises:
            NotFound: there is no such snapshot, or it does not have the path.
            AlreadyExists: the destination exists.
            StorageFull: the destination's disk is full.
        """
        request = DownloadBackupOutputRequest(
            volume=ref,
            repository=repository,
            snapshot_id=snapshot_id,
            not_after_ms=not_after_ms,
            files=VolumeFileQuery(path=_backup_path(path)),
        )
        if isinstance(destination, str | os.PathLike):
            return await self._download_to_new_path(request, Path(destination))
        return BackupDownload(await self._download_to_file(request, destination))

    async def _download_to_file(
        self, request: DownloadBackupOutputRequest, file: File
    ) -> VolumeSnapshot:
        async with _output(file) as output:

            async def receive(chunk: BackupOutputChunk) -> None:
                with _file_errors("write", file):
                    await _in_thread(partial(_write_all, output, chunk.data))

            return await self._download(request, receive)

    async def _download_to_new_path(
        self, request: DownloadBackupOutputRequest, requested: Path
    ) -> BackupDownload:
        from swarmpy.client.data.destination import Destination, free_path  # noqa: PLC0415

        with _file_errors("write", requested):
            path = await _in_thread(partial(free_path, requested, request.files.path))
        destination = Destination(path)

        async def receive(chunk: BackupOutputChunk) -> None:
            with _file_errors("write", path):
                if chunk.files:
                    await _in_thread(partial(destination.start, chunk.files[0]))
                await _in_thread(partial(destination.write, chunk.data))

        try:
            snapshot = await self._download(request, receive)
            with _file_errors("write", path):
                await _in_thread(destination.publish)
        finally:
            await _in_thread(destination.close)
        return BackupDownload(snapshot, path, tuple(destination.left_out))

    async def _download(
        self,
        request: DownloadBackupOutputRequest,
        receive: Callable[[BackupOutputChunk], Awaitable[None]],
    ) -> VolumeSnapshot:
        """Pass on the chunks, and return their snapshot once all of them have arrived."""
        chunks = self.connection.stream(lambda c: c.DownloadBackupOutput, request)
        async with aclosing(chunks):
            async for chunk in chunks:
                if chunk.HasField("snapshot"):
                    return chunk.snapshot
                await receive(chunk)
        raise Unavailable(
            f"the download for volume {request.volume!r} ended early", remedy="repeat it"
        )

    async def restore_volume(
        self,
        ref: str,
        file: File,
        *,
        force: bool = False,
        node: str = "",
        on_progress: OnProgress | None = None,
    ) -> VolumeArchiveSummary:
        """Replace a volume's data with a tar, tar.gz or tar.zst archive, as from `backup_volume`.

        The data is replaced atomically, after the whole archive has been verified. The volume's
        tasks are stopped for that and then replaced.

        Raises:
            AlreadyExists: the volume is not empty, and `force` is not set.
            InvalidInput: the file is not an archive, or has an entry that is not allowed.
            StorageCorrupt: the archive is truncated or damaged.
            StorageFull: the node has no room for the new data beside the old.
            OutcomeUnknown: the call was interrupted while the data was being replaced.
        """
        first = RestoreVolumeFrame(volume=ref, node=node, force=force)
        with _input(file) as source:
            upload = _Upload(first, source, on_progress or _ignore)
            events = self.connection.converse(lambda c: c.RestoreVolume, upload.frames)
            try:
                async with aclosing(events):
                    async for event in events:
                        if event.phase == VOLUME_ARCHIVE_PHASE_DONE:
                            return event.summary
                        upload.on_phase(event.phase, tuple(event.tasks))
            except SwarmPyError:
                if upload.failure is None:
                    raise
            finally:
                upload.close()
            with _file_errors("read", file):
                raise upload.failure or Unavailable(f"the restore of volume {ref!r} ended early")


class _Upload:
    """The request stream of a restore.

    gRPC hides the server's error if it arrives during a write or a half-close. The stream therefore
    stops when the server announces a failure, and stays open until the call has ended.
    """

    def __init__(self, first: RestoreVolumeFrame, source: BinaryIO, report: OnProgress) -> None:
        self.failure: Exception | None = None
        """What reading the file, or the progress callback, has raised."""
        self._first = first
        self._source = source
        self._report = report
        self._size = 0
        self._is_wanted = False
        self._started, self._closed = asyncio.Event(), asyncio.Event()
        self._attempts = 0

    def on_phase(self, phase: int, tasks: tuple[str, ...]) -> None:
        if phase == VOLUME_ARCHIVE_PHASE_STOPPING:
            self._report(ArchiveProgress(self._size, tasks))
        elif phase in {VOLUME_ARCHIVE_PHASE_COPYING, VOLUME_ARCHIVE_PHASE_FAILED}:
            self._is_wanted = phase == VOLUME_ARCHIVE_PHASE_COPYING
            self._started.set()

    def close(self) -> None:
        self._is_wanted = False
        self._started.set()
        self._closed.set()

    async def frames(self) -> AsyncIterator[RestoreVolumeFrame]:
        self._attempts = attempt = self._attempts + 1
        yield self._first
        await self._started.wait()
        if attempt != self._attempts:  # this call was refused, and has been retried elsewhere
            return
        last = RestoreVolumeFrame(cancel=True)
        try:
            while self._is_wanted:
                data = await _in_thread(partial(_read_chunk, self._source))
                if not data:
                    last = RestoreVolumeFrame(end=True)
                    break
                self._size += len(data)
                self._report(ArchiveProgress(self._size))
                yield RestoreVolumeFrame(data=data)
        except Exception as error:  # noqa: BLE001  raised by restore_volume; gRPC would only log it
            self.failure = error
        if not self._closed.is_set():
            yield last
        await self._closed.wait()


def _backup_path(path: str | bytes) -> bytes:
    from swarmpy.core.storage.backups.files import normalized_path  # noqa: PLC0415

    return normalized_path(os.fsencode(path))


def _ignore(_progress: ArchiveProgress) -> None:
    pass


@contextmanager
def _input(file: File) -> Iterator[BinaryIO]:
    if not isinstance(file, str | os.PathLike):
        yield file
        return
    with _file_errors("read", file):
        source = Path(file).open("rb", buffering=0)  # noqa: SIM115  closed below
    with source:
        yield source


@asynccontextmanager
async def _output(file: File) -> AsyncIterator[BinaryIO]:
    """Provide the file to write. A regular file appears, private, when the block succeeds."""
    if not isinstance(file, str | os.PathLike):
        yield file
        with _file_errors("write", file):
            await _in_thread(file.flush)
        return
    with _file_errors("write", file):
        output, temporary, path = await _in_thread(partial(_open_output, Path(file)))
    try:
        yield output
        if temporary is not None:
            with _file_errors("write", file):
                await _in_thread(partial(_publish, output, temporary, path))
    finally:
        with suppress(OSError):
            output.close()
            if temporary is not None:
                temporary.unlink()


def _open_output(path: Path) -> tuple[BinaryIO, Path | None, Path]:
    """Return the file to write, its temporary name if it has one, and its final name."""
    import tempfile  # noqa: PLC0415  slow to import

    if path.exists() and not path.is_file():  # a pipe or a device; a directory fails here
        return path.open("wb", buffering=0), None, path
    path = path.resolve()
    descriptor, name = tempfile.mkstemp(".partial", f".{path.name[:50]}.", path.parent)
    return os.fdopen(descriptor, "wb", buffering=0), Path(name), path


def _publish(output: BinaryIO, temporary: Path, path: Path) -> None:
    os.fsync(output.fileno())
    output.close()
    temporary.replace(path)
    with suppress(OSError):  # not every system can sync a directory
        directory = os.open(path.parent, os.O_RDONLY)
        try:
            os.fsync(directory)
        finally:
            os.close(directory)


def _read_chunk(source: BinaryIO) -> bytes:
    """Fill a frame: a pipe returns 64 KiB at a time, and each frame has a fixed cost."""
    parts, size = [], 0
    while size < CHUNK_BYTES and (data := source.read(CHUNK_BYTES - size)):
        parts.append(data)
        size += len(data)
    return b"".join(parts)


def _write_all(output: BinaryIO, data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        rest = rest[output.write(rest) :]


@contextmanager
def _file_errors(verb: str, file: File) -> Iterator[None]:
    try:
        yield
    except OSError as error:
        name = os.fspath(file) if isinstance(file, str | os.PathLike) else "the stream"
        message = f"cannot {verb} {name}: {error.strerror or error}"
        if error.errno in {errno.ENOSPC, errno.EDQUOT, errno.EFBIG}:
            raise StorageFull(message, remedy="free space, or choose another disk") from error
        if error.errno == errno.EPIPE:
            raise SwarmPyError(message, remedy="check the program that reads it") from error
        raise InvalidInput(message, remedy="check the path and its permissions") from error


async def _in_thread[T](work: Callable[[], T]) -> T:
    """Like `asyncio.to_thread`, but a call that blocks on a pipe does not delay the exit."""
    future: concurrent.futures.Future[T] = concurrent.futures.Future()
    future.set_running_or_notify_cancel()

    def run() -> None:
        try:
            future.set_result(work())
        except Exception as error:  # noqa: BLE001  passed to the caller
            future.set_exception(error)

    threading.Thread(target=run, name="swarmpy-archive", daemon=True).start()
    return await asyncio.wrap_future(future)
