"""An in-memory disk with injectable faults: torn writes, ENOSPC, EIO, bit rot and slow syncs.

    append ──> unsynced ──sync──> durable
                  └ crash() keeps a random prefix, cut at any byte, possibly with holes

A crash cannot truncate a region that was preallocated with zeros and synced. There, each
overwritten sector either survives or reverts to zeros.

The only guarantee is durability: data covered by a completed `sync` survives. Any other data is
lost under some seed.
"""

import asyncio
import errno
import os
import random
from dataclasses import dataclass, field
from pathlib import Path

from swarmpy.interfaces import AppendFile, Clock

SECTOR_BYTES = 512
"""The unit of atomic writes."""

HOLES = 0.3
"""Probability that a crash loses an unsynced sector when `garbles` is set."""


@dataclass(slots=True)
class _Inode:
    data: bytearray = field(default_factory=bytearray)
    durable_bytes: int = 0
    """Length of the prefix of `data` that a crash leaves unchanged."""
    durable_size: int = 0
    """Minimum file size after a crash."""

    def mark_durable(self, durable_bytes: int, durable_size: int) -> None:
        """Advance the durable marks, capped at the file size in case it was truncated."""
        self.durable_bytes = max(self.durable_bytes, min(durable_bytes, len(self.data)))
        self.durable_size = max(self.durable_size, min(durable_size, len(self.data)))

    def truncate(self, size: int) -> None:
        """Truncate the file durably."""
        del self.data[size:]
        self.durable_bytes = self.durable_size = size


class FaultyDisk:
    """Implements `interfaces.Disk` for one node. Its files outlive the node's crashes."""

    def __init__(self, rng: random.Random, clock: Clock, sync_s: float = 0.0) -> None:
        self.sync_s = sync_s
        """Duration of a sync. A failing disk can take seconds."""
        self.synced = 0
        """Number of completed syncs across all files."""
        self.garbles = False
        """Whether a crash also leaves holes in unsynced data, besides truncating it."""
        self._rng = rng
        self._clock = clock
        self._dirs: set[Path] = {Path("/")}
        self._files: dict[Path, _Inode] = {}
        self._free_bytes: int | None = None
        self._fails = False
        self._off = False
        self._boots = 0

    # --- fault injection

    def crash(self) -> None:
        """Simulate a power loss: drop some or all unsynced bytes and invalidate open files."""
        self._boots += 1
        for path in sorted(self._files):
            inode = self._files[path]
            kept = self._rng.randint(inode.durable_size, len(inode.data))
            del inode.data[kept:]
            self._make_holes(inode, len(inode.data) if self.garbles else inode.durable_size)
            inode.truncate(len(inode.data))

    def switch_off(self) -> None:
        """Crash, and fail all I/O until `switch_on`, since a dying process may still write."""
        self.crash()
        self._off = True

    def switch_on(self) -> None:
        self._off = False

    def fill(self, room_bytes: int = 0) -> None:
        """Limit the free space. A larger write fails completely with ENOSPC."""
        self._free_bytes = room_bytes

    def free(self) -> None:
        """Remove the free space limit."""
        self._free_bytes = None

    def fail(self) -> None:
        """Make every write and sync fail with EIO until `recover` is called."""
        self._fails = True

    def recover(self) -> None:
        self._fails = False

    def rot(self, path: Path, offset: int) -> None:
        """Flip one random bit of the byte at `offset`."""
        self._files[path].data[offset] ^= 1 << self._rng.randrange(8)

    # --- interfaces.Disk

    def make_dir(self, path: Path) -> None:
        self._check(path)
        self._dirs.update([path, *path.parents])

    def list_dir(self, path: Path) -> list[str]:
        self._check(path)
        return sorted(p.name for p in (*self._dirs, *self._files) if p.parent == path != p)

    def read(self, path: Path) -> bytes:
        self._check(path)
        return bytes(self._inode(path).data)

    def append_to(self, path: Path, ahead_bytes: int = 0) -> AppendFile:
        self._check_write(path, 0)
        inode = self._files.setdefault(path, _Inode())
        return _OpenFile(self, path, inode, self._boots, len(inode.data), ahead_bytes)

    def replace(self, path: Path, data: bytes) -> None:
        self._check_write(path, len(data))
        self._files[path] = _Inode(bytearray(data), len(data), len(data))

    def truncate(self, path: Path, size: int) -> None:
        self._check_write(path, 0)
        inode = self._inode(path)
        assert size <= len(inode.data), f"truncate would grow {path}"
        inode.truncate(size)

    def remove(self, path: Path) -> None:
        self._check_write(path, 0)
        self._files.pop(path, None)

    # --- internals

    def _make_holes(self, inode: _Inode, end: int) -> None:
        """Zero random unsynced sectors before `end`, since sectors persist in any order.

        If the last sector lies beyond the durable file size, losing it shortens the file instead.
        """
        first = inode.durable_bytes
        if end == first:
            return
        for sector in range(first - first % SECTOR_BYTES, end, SECTOR_BYTES):
            if self._rng.random() < HOLES:
                start, stop = max(sector, first), min(sector + SECTOR_BYTES, len(inode.data))
                is_kept = stop < len(inode.data) or inode.durable_size > start
                inode.data[start:stop] = bytes(stop - start if is_kept else 0)

    def _inode(self, path: Path) -> _Inode:
        if path not in self._files:
            raise _error(errno.ENOENT, path)
        return self._files[path]

    def _check(self, path: Path) -> None:
        if self._off:
            raise _error(errno.EIO, path)

    def _check_write(self, path: Path, size: int) -> None:
        self._check(path)
        if self._fails:
            raise _error(errno.EIO, path)
        if path not in self._files and path.parent not in self._dirs:
            raise _error(errno.ENOENT, path.parent)
        if self._free_bytes is not None and size:
            if size > self._free_bytes:
                raise _error(errno.ENOSPC, path)
            self._free_bytes -= size

    def _append(self, file: _OpenFile, data: bytes) -> None:
        end, file_end = file.end + len(data), len(file.inode.data)
        self._check_write(file.path, max(0, end - file_end))
        self._check_open(file)
        file.inode.data[file.end : end] = data
        file.end = end
        if end > file_end:
            self._preallocate(file)

    def _preallocate(self, file: _OpenFile) -> None:
        """Preallocate zeros as the real disk does, and stop for this file once out of space."""
        if self._free_bytes is not None and file.ahead_bytes > self._free_bytes:
            file.ahead_bytes = 0
        self._check_write(file.path, file.ahead_bytes)
        file.inode.data += bytes(file.ahead_bytes)

    async def _sync(self, file: _OpenFile, end: int, file_end: int) -> None:
        await self._clock.sleep(self.sync_s)
        self._make_durable(file, end, file_end)

    def _make_durable(self, file: _OpenFile, end: int, file_end: int) -> None:
        self._check_write(file.path, 0)
        self._check_open(file)
        self.synced += 1
        file.inode.mark_durable(end, file_end)

    def _trim(self, file: _OpenFile) -> None:
        self._make_durable(file, file.end, file.end)
        file.ahead_bytes = 0
        file.inode.truncate(file.end)

    def _check_open(self, file: _OpenFile) -> None:
        if file.boot != self._boots or file.closed:
            raise _error(errno.EBADF, file.path)


@dataclass(slots=True)
class _OpenFile:
    """Implements `interfaces.AppendFile`."""

    disk: FaultyDisk
    path: Path
    inode: _Inode
    boot: int
    end: int
    """Offset of the end of the appended data."""
    ahead_bytes: int
    closed: bool = False

    def append(self, data: bytes) -> None:
        self.disk._append(self, data)

    def sync(self) -> asyncio.Future[None]:
        sync = self.disk._sync(self, self.end, len(self.inode.data))
        return asyncio.get_running_loop().create_task(sync)

    def sync_now(self) -> None:
        self.disk._make_durable(self, self.end, len(self.inode.data))

    def trim(self) -> None:
        self.disk._trim(self)

    def close(self) -> None:
        self.closed = True


def _error(number: int, path: Path) -> OSError:
    return OSError(number, os.strerror(number), str(path))
