"""Carries the output of `btrfs send` over a transfer stream to `btrfs receive`.

    HEADER   version, the snapshot's UUID, the parent's UUID or zeros
    LENGTH   followed by that many bytes of the output; repeated
    LENGTH   0: `btrfs send` has succeeded

Each command of the output has a checksum of its own.
"""

import errno
import fcntl
import os
import struct
import subprocess
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Final

from swarmpy.errors import StorageCorrupt
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES, TransferStream
from swarmpy.runtime.storage.btrfs import subvolumes
from swarmpy.runtime.storage.btrfs.pool import DATA, Pool
from swarmpy.runtime.storage.btrfs.subvolumes import NO_UUID
from swarmpy.runtime.storage.btrfs.support import program
from swarmpy.runtime.storage.volume_data.pipe import Pipe, run_blocking
from swarmpy.runtime.storage.volume_data.staging import opened
from swarmpy.runtime.storage.volume_data.syscalls import sync_file_system
from swarmpy.system import linux

VERSION: Final = 1
HEADER: Final = struct.Struct(">B16s16s")
LENGTH: Final = struct.Struct(">I")
GROWTH_CHECK_BYTES: Final = 64 << 20
MAX_ERROR_CHARS: Final = 300
_LOCAL_ERRORS: Final = (errno.ENOSPC, errno.EDQUOT, errno.EROFS, errno.EIO)


class _Transfer:
    """A stream and the btrfs process at this end of it."""

    def __init__(self, stream: TransferStream) -> None:
        self.pipe = Pipe(stream)
        self._process: subprocess.Popen[bytes] | None = None

    async def run(self, work: Callable[[], int]) -> int:
        try:
            return await run_blocking(work, on_cancel=self._abort)
        finally:
            self.pipe.abort()

    def _abort(self) -> None:
        self.pipe.abort()
        if self._process is not None:
            self._process.kill()

    @contextmanager
    def btrfs(self, command: str, *arguments: str | Path) -> Iterator[int]:
        """Run `btrfs send` or `receive`, and yield our end of its pipe. It has ended on return.

        Raises:
            OSError: it has failed.
        """
        is_sending = command == "send"
        with linux.memory_file(b"") as errors, Path(errors).open("wb") as stderr:
            with subprocess.Popen(
                [program("btrfs"), command, "-q", *arguments],
                bufsize=0,
                stdin=subprocess.DEVNULL if is_sending else subprocess.PIPE,
                stdout=subprocess.PIPE if is_sending else subprocess.DEVNULL,
                stderr=stderr,
                env={"LC_ALL": "C"},
            ) as process:
                self._process, end = process, process.stdout or process.stdin
                assert end is not None, "one of them is a pipe"
                try:
                    self.pipe.check()
                    with suppress(OSError):
                        fcntl.fcntl(end, fcntl.F_SETPIPE_SZ, MAX_FRAME_BYTES)
                    with suppress(BrokenPipeError):  # its exit code tells why
                        yield end.fileno()
                except BaseException:
                    process.kill()
                    raise
            self.pipe.check()
            if process.returncode:
                raise _failure(command, process.returncode, Path(errors).read_bytes())


def _failure(command: str, code: int, stderr: bytes) -> OSError:
    text = " ".join(stderr.decode(errors="replace").split())[-MAX_ERROR_CHARS:]
    number = next((one for one in _LOCAL_ERRORS if os.strerror(one) in text), errno.EBADMSG)
    return OSError(number, f"btrfs {command} failed: {text or f'exit code {code}'}")


async def send(pool: Pool, snapshot_id: str, parent_id: str, stream: TransferStream) -> int:
    """Send a complete snapshot. Raises OSError."""
    transfer, path = _Transfer(stream), pool.snapshots / snapshot_id

    def work() -> int:
        parent, pipe, total = pool.snapshots / parent_id, transfer.pipe, 0
        has_parent = bool(parent_id) and _are_related(pool, path, parent)
        parent_uuid = subvolumes.inspect(parent).stream_uuid if has_parent else NO_UUID
        pipe.write(HEADER.pack(VERSION, subvolumes.inspect(path).stream_uuid, parent_uuid))
        with transfer.btrfs("send", *(("-p", parent) if has_parent else ()), path) as output:
            while data := os.read(output, MAX_FRAME_BYTES - LENGTH.size):
                pipe.write(LENGTH.pack(len(data)))
                pipe.write(data)
                total += len(data)
        pipe.write(LENGTH.pack(0))
        pipe.drain()
        return total

    return await transfer.run(work)


def _are_related(pool: Pool, path: Path, parent_path: Path) -> bool:
    """Btrfs compares inodes by number and generation, which is sound only within one history."""
    origin, parent = subvolumes.inspect(path).parent_uuid, subvolumes.inspect(parent_path)
    if origin != NO_UUID and origin in {parent.parent_uuid, parent.uuid}:
        return True
    promoted = map(subvolumes.inspect, pool.live.iterdir())
    return any((live.uuid, live.parent_uuid) == (origin, parent.uuid) for live in promoted)


async def receive(pool: Pool, snapshot_id: str, stream: TransferStream) -> int:
    """Receive a snapshot durably. The caller marks it as complete, or removes what has arrived.

    Raises:
        StorageCorrupt: the stream is truncated or damaged, or its parent is not here.
        OSError: the pool cannot be written.
    """
    transfer = _Transfer(stream)
    try:
        return await transfer.run(lambda: _receive(transfer, pool, snapshot_id))
    except EOFError:
        raise _damaged(snapshot_id, "its stream ended early") from None
    except OSError as error:
        if error.errno != errno.EBADMSG:
            raise
        raise _damaged(snapshot_id, str(error.strerror)) from error


def _receive(transfer: _Transfer, pool: Pool, snapshot_id: str) -> int:
    path = pool.snapshots / snapshot_id
    version, uuid, parent_uuid = HEADER.unpack(transfer.pipe.read(HEADER.size))
    if version != VERSION:
        raise _damaged(snapshot_id, f"its stream has the unknown version {version}")
    known = {}
    for key in pool.snapshot_ids():
        with suppress(FileNotFoundError):  # it has just been removed
            known[key] = subvolumes.inspect(pool.snapshots / key).stream_uuid
    if snapshot_id in known:
        if known[snapshot_id] != uuid:
            raise _damaged(snapshot_id, "this node has another snapshot with that id")
        return sum(map(len, _chunks(transfer.pipe)))
    if parent_uuid != NO_UUID and parent_uuid not in known.values():
        raise _damaged(snapshot_id, "this node lacks its parent")
    with opened(pool.snapshots) as directory:
        total = _apply(transfer, pool)
        sync_file_system(directory)
    if not subvolumes.is_subvolume(path) or subvolumes.inspect(path).received_uuid != uuid:
        raise _damaged(snapshot_id, "the stream has another snapshot")
    if (path / DATA).is_symlink() or not (path / DATA).is_dir():
        raise _damaged(snapshot_id, "it is not a snapshot of a volume")
    return total


def _damaged(snapshot_id: str, reason: str) -> StorageCorrupt:
    return StorageCorrupt(f"cannot receive snapshot {snapshot_id}: {reason}")


def _apply(transfer: _Transfer, pool: Pool) -> int:
    """`btrfs receive` trusts its stream, so both its root and its mount point are `snapshots`."""
    total, checked, root = 0, 0, pool.snapshots
    with transfer.btrfs("receive", "--chroot", "-m", root, root) as descriptor:
        for chunk in _chunks(transfer.pipe):
            total, rest = total + len(chunk), chunk
            while rest:
                rest = rest[os.write(descriptor, rest) :]
            if total - checked >= GROWTH_CHECK_BYTES:
                checked = total
                with suppress(OSError):  # the pool may have room for the rest
                    pool.grow()
    return total


def _chunks(pipe: Pipe) -> Iterator[memoryview]:
    while length := LENGTH.unpack(pipe.read(LENGTH.size))[0]:
        while length:
            if not (chunk := pipe.read_some(length)):
                raise EOFError
            length -= len(chunk)
            yield chunk
