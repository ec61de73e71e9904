"""The file system operations that durability depends on, with the required fsync calls."""

import asyncio
import errno
import os
import threading
from asyncio import AbstractEventLoop
from collections.abc import Callable
from contextlib import closing, suppress
from pathlib import Path
from typing import TYPE_CHECKING, Final
from weakref import WeakKeyDictionary

from swarmpy.interfaces import Disk

if TYPE_CHECKING:
    from swarmpy.raft.storage.kernel_sync import KernelSync

_NO_SPACE: Final = frozenset({errno.ENOSPC, errno.EDQUOT, errno.EFBIG})
SPARE_DIRECTORY: Final = "spare-copies"
SPARE_NAMES: Final = (
    "node.json",
    "node.pem",
    "node-keys.pb",
    "raft-keys.pb",
    "managers.pb",
    "gossip.pb",
)
"""Where that directory exists beside these files, it has a current copy of each, or none."""


class LocalDisk:
    """Implements `interfaces.Disk`. OSError, such as ENOSPC or EIO, propagates unchanged."""

    def __init__(self) -> None:
        self._queues: WeakKeyDictionary[AbstractEventLoop, KernelSync | None] = WeakKeyDictionary()

    def make_dir(self, path: Path) -> None:
        missing = [p for p in (path, *path.parents) if not p.exists()]
        for parent in reversed(missing):
            parent.mkdir(mode=0o700, exist_ok=True)
            sync_dir(parent.parent)

    def list_dir(self, path: Path) -> list[str]:
        try:
            return sorted(entry.name for entry in path.iterdir())
        except FileNotFoundError:
            return []

    def read(self, path: Path) -> bytes:
        return path.read_bytes()

    def append_to(self, path: Path, ahead_bytes: int = 0) -> LocalAppendFile:
        is_new = not path.exists()
        file = LocalAppendFile(path, self._queue, ahead_bytes)
        if is_new:
            sync_dir(path.parent)
        return file

    def replace(self, path: Path, data: bytes) -> None:
        fresh = path.with_name(path.name + ".new")
        descriptor = os.open(fresh, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, 0o600)
        try:
            _write_all(descriptor, data, 0)
            os.fsync(descriptor)
        except OSError:
            fresh.unlink(missing_ok=True)  # it would keep a full disk full
            raise
        finally:
            os.close(descriptor)
        if spare := _spare_of(path):
            self.remove(spare)
        fresh.replace(path)
        sync_dir(path.parent)
        if spare:
            with suppress(OSError):  # the next start writes it
                self.replace(spare, data)

    def truncate(self, path: Path, size: int) -> None:
        descriptor = os.open(path, os.O_WRONLY)
        try:
            os.ftruncate(descriptor, size)
            os.fsync(descriptor)
        finally:
            os.close(descriptor)

    def remove(self, path: Path) -> None:
        if spare := _spare_of(path):
            self.remove(spare)
        try:
            path.unlink()
        except FileNotFoundError:
            return
        sync_dir(path.parent)

    def _queue(self) -> KernelSync | None:
        """Return the running loop's AIO sync queue, or None if the kernel provides none."""
        loop = asyncio.get_running_loop()
        if loop not in self._queues:
            from swarmpy.raft.storage.kernel_sync import KernelSync  # noqa: PLC0415  Linux only

            self._queues[loop] = KernelSync.open()
        return self._queues[loop]


class LocalAppendFile:
    """Implements `interfaces.AppendFile`. A failed append leaves earlier data intact.

    Syncing a file that grew requires a file system journal commit, but syncing overwritten zeros
    does not. Each append that extends the file therefore preallocates more zeros.
    """

    def __init__(
        self, path: Path, queue: Callable[[], KernelSync | None], ahead_bytes: int = 0
    ) -> None:
        self._queue = queue
        self._descriptor = os.open(path, os.O_WRONLY | os.O_CREAT, 0o600)
        self._end = self._file_end = os.fstat(self._descriptor).st_size
        """The end of the appended data, and the end of the preallocated zeros."""
        self._zeros = bytes(ahead_bytes)
        self._sync_lock = threading.Lock()
        """Held during a sync in a thread, so that `close` waits for it."""

    def append(self, data: bytes) -> None:
        end = self._end + len(data)
        try:
            _write_all(self._descriptor, data, self._end)
            if end > self._file_end:
                self._preallocate(end)
        except OSError:
            self._truncate(self._end)
            raise
        self._end = end

    def sync(self) -> asyncio.Future[None]:
        queue = self._queue()
        durable = queue.fdatasync(self._descriptor) if queue is not None else None
        if durable is not None:
            return durable
        return asyncio.get_running_loop().run_in_executor(None, self._sync_in_thread)

    def sync_now(self) -> None:
        os.fdatasync(self._descriptor)

    def trim(self) -> None:
        self._zeros = b""
        self._truncate(self._end)
        os.fsync(self._descriptor)

    def close(self) -> None:
        with self._sync_lock:
            os.close(self._descriptor)

    def _preallocate(self, end: int) -> None:
        """Preallocate zeros from `end`. If there is no space, disable preallocation."""
        self._file_end = end
        try:
            _write_all(self._descriptor, self._zeros, end)
        except OSError as error:
            if error.errno not in _NO_SPACE:
                raise
            self._zeros = b""
            self._truncate(end)
        self._file_end += len(self._zeros)

    def _truncate(self, end: int) -> None:
        os.ftruncate(self._descriptor, end)
        self._file_end = end

    def _sync_in_thread(self) -> None:
        with self._sync_lock:
            os.fdatasync(self._descriptor)


def make_durable(disk: Disk, path: Path) -> None:
    """Sync what a killed process may have written and not synced."""
    with closing(disk.append_to(path)) as file:
        file.sync_now()


def _spare_of(path: Path) -> Path | None:
    if path.name in SPARE_NAMES and (directory := path.with_name(SPARE_DIRECTORY)).is_dir():
        return directory / path.name
    return None


def _write_all(descriptor: int, data: bytes, offset: int) -> None:
    rest = memoryview(data)
    while rest:
        written = os.pwrite(descriptor, rest, offset)
        rest, offset = rest[written:], offset + written


def sync_dir(path: Path) -> None:
    """Make a directory's entries durable."""
    descriptor = os.open(path, os.O_RDONLY | os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)
