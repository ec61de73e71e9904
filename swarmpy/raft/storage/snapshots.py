"""The snapshot directory. A snapshot file is valid only once it is complete.

    snapshot-00000000000000010000

The previous snapshot is removed only after the new one is durable. Files are encrypted with this
manager's own key. A follower receives the plain state and encrypts it with its key.
"""

import errno
import re
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import structlog

from swarmpy.interfaces import Clock, Disk
from swarmpy.raft.storage import errors
from swarmpy.raft.storage.disk import make_durable
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.snapshot_file import (
    Snapshot,
    SnapshotFileWriter,
    StoredSnapshot,
    load_verified,
    read_snapshot,
)

log = structlog.get_logger()

_NAME: Final = re.compile(r"snapshot-(\d{20})")


class SnapshotStore:
    """Keeps the newest snapshot on disk."""

    def __init__(
        self, disk: Disk, directory: Path, clock: Clock, chunk_bytes: int, encryption: Encryption
    ) -> None:
        self.directory = directory
        self._disk = disk
        self._clock = clock
        self._chunk_bytes = chunk_bytes
        self._encryption = encryption
        self._newest: str | None = None
        self.index = 0
        """The last entry in the newest snapshot; 0 without one."""
        self.log_number = 0
        """The newest log segment when that snapshot was started; 0 without one."""
        self.size_bytes = 0
        """The size of the state in that snapshot."""
        self.unfinished: Path | None = None
        """A file that `recover` found incomplete or damaged."""

    def recover(self) -> Snapshot | None:
        """Sync and return the newest valid snapshot, skipping unfinished ones.

        Raises:
            StorageCorrupt: a snapshot was altered or belongs to another manager.
        """
        self._disk.make_dir(self.directory)
        for name in reversed(self._names()):
            path = self.directory / name
            stored = read_snapshot(self._disk.read(path), path, self._encryption)
            if stored is None:
                log.warning("raft_snapshot_incomplete", path=str(path))
                self.unfinished = self.unfinished or path
                continue
            snapshot = load_verified(stored, path)
            if name != _name(snapshot.index):
                raise errors.renamed(path, _name(snapshot.index))
            make_durable(self._disk, path)  # the log will be compacted up to it
            self._newest, self.index = name, snapshot.index
            self.log_number, self.size_bytes = stored.log_number, stored.header.state_bytes
            return snapshot
        return None

    async def save(self, snapshot: Snapshot, log_number: int) -> int:
        """Write a snapshot durably, remove the older ones, and return its size.

        It is processed in chunks so that the event loop keeps running. Raises OSError; if the disk
        is full, the partial file is removed.
        """
        name = _name(snapshot.index)
        path = self.directory / name
        self._disk.remove(path)
        try:
            size = await self._write(path, snapshot, log_number)
        except OSError as error:
            if error.errno in {errno.ENOSPC, errno.EDQUOT}:
                self._disk.remove(path)
            raise
        self._newest, self.index, self.log_number = name, snapshot.index, log_number
        self.size_bytes = size
        for other in self._names():
            if other != name:
                self._disk.remove(self.directory / other)
        return size

    def read(self) -> StoredSnapshot | None:
        """Return the newest snapshot, to be sent. Raises StorageCorrupt."""
        if self._newest is None:
            return None
        path = self.directory / self._newest
        stored = read_snapshot(self._disk.read(path), path, self._encryption)
        if stored is None:
            raise errors.damaged(path, 0)
        return stored

    async def _write(self, path: Path, snapshot: Snapshot, log_number: int) -> int:
        writer = SnapshotFileWriter(self._encryption, path.name, log_number)
        size = 0
        file = self._disk.append_to(path)
        try:
            file.append(writer.head)
            for chunk in _in_chunks(snapshot.state, self._chunk_bytes):
                if chunk:
                    size += len(chunk)
                    file.append(writer.chunk(chunk))
                await self._clock.sleep(0)
            file.append(writer.end(snapshot))
            await file.sync()
        finally:
            file.close()
        return size

    def _names(self) -> list[str]:
        return [n for n in self._disk.list_dir(self.directory) if _NAME.fullmatch(n)]


def _name(index: int) -> str:
    return f"snapshot-{index:020d}"


def _in_chunks(pieces: Iterable[bytes], chunk_bytes: int) -> Iterator[bytes]:
    """Regroup pieces into fixed-size chunks. Yields b"" where the caller can yield the loop."""
    parts: list[bytes] = []
    remaining = chunk_bytes
    for piece in pieces:
        start = 0
        while len(piece) - start >= remaining:
            parts.append(piece[start : start + remaining])
            yield b"".join(parts)
            start += remaining
            parts, remaining = [], chunk_bytes
        if start < len(piece):
            parts.append(piece[start:])
            remaining -= len(piece) - start
        yield b""
    if parts:
        yield b"".join(parts)
