"""The btrfs ioctls for subvolumes and space. All functions block and raise OSError.

Source: linux/btrfs.h. The request numbers are those of x86, Arm and RISC-V, and need Linux 4.18.
"""

import ctypes
import errno
import fcntl
import os
import struct
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Final
from uuid import UUID

from swarmpy.runtime.storage.volume_data.staging import opened
from swarmpy.system.linux import libc

_RESIZE, _SYNC, _CREATE, _DESTROY = 0x50009403, 0x9408, 0x5000940E, 0x5000940F
_SNAPSHOT, _SET_FLAGS, _FS_INFO = 0x50009417, 0x4008941A, 0x8400941F
_INFO, _CHILDREN = 0x81F8943C, 0xD000943D
_READ_ONLY: Final = 2
_ROOT_INODE: Final = 256
"""The inode number of every subvolume's top directory."""
NO_UUID: Final = bytes(16)


@dataclass(frozen=True, slots=True)
class Subvolume:
    id: int
    uuid: bytes
    parent_uuid: bytes
    """Of the subvolume that this is a snapshot of."""
    received_uuid: bytes
    """Set by `btrfs receive` when it has finished, together with the read-only flag."""

    @property
    def stream_uuid(self) -> bytes:
        """What identifies a snapshot in a stream. It is the same on every node."""
        return self.uuid if self.received_uuid == NO_UUID else self.received_uuid


def inspect(path: Path) -> Subvolume:
    result = _ioctl(path, _INFO, bytes(504))
    return Subvolume(*struct.unpack_from("=Q288x16s16s16s", result))


def create(path: Path) -> None:
    _ioctl(path.parent, _CREATE, _named(path.name))


def snapshot(source: Path, path: Path, *, read_only: bool) -> None:
    """Create a snapshot atomically and durably. It has all writes that finished before the call."""
    with opened(source) as descriptor:
        flags, name = _READ_ONLY if read_only else 0, os.fsencode(path.name)
        _ioctl(path.parent, _SNAPSHOT, struct.pack("=q8xQ32x4040s", descriptor, flags, name))


def set_read_only(path: Path, *, read_only: bool = True) -> None:
    _ioctl(path, _SET_FLAGS, struct.pack("=Q", _READ_ONLY if read_only else 0))


def is_subvolume(path: Path) -> bool:
    """Return whether an entry of a btrfs directory is a subvolume. Links are not followed."""
    try:
        return path.lstat().st_ino == _ROOT_INODE
    except FileNotFoundError:
        return False


def has_nested(path: Path) -> bool:
    """Return whether a subvolume contains others, whose files its snapshots would lack."""
    try:
        return bool(_ioctl(path, _CHILDREN, bytes(4096))[4088])
    except OSError as error:
        if error.errno != errno.EOVERFLOW:
            raise
        return True


def destroy(path: Path) -> None:
    """Remove a subvolume and those in it, if it exists. Its space is freed in the background."""
    if not is_subvolume(path):
        return
    if has_nested(path):
        set_read_only(path, read_only=False)
        for parent, names, _ in os.walk(path):
            for name in [name for name in names if is_subvolume(Path(parent, name))]:
                names.remove(name)
                destroy(Path(parent, name))
    _ioctl(path.parent, _DESTROY, _named(path.name))


def commit(path: Path) -> None:
    """Make all changes to the file system durable, and start freeing removed subvolumes."""
    with opened(path) as descriptor:
        fcntl.ioctl(descriptor, _SYNC)


def use_whole_device(path: Path) -> None:
    _ioctl(path, _RESIZE, _named("max"))


def space(path: Path) -> tuple[int, int]:
    """Return the size and the free bytes. Unlike in `df`, data in the page cache counts as used."""
    status = os.statvfs(path)
    free_bytes = status.f_bavail * status.f_frsize
    data = Path(
        f"/sys/fs/btrfs/{UUID(bytes=_ioctl(path, _FS_INFO, bytes(1024))[16:32])}/allocation/data"
    )
    for name in ("bytes_may_use", "bytes_reserved"):
        with suppress(FileNotFoundError):
            free_bytes -= int((data / name).read_text())
    return status.f_blocks * status.f_frsize, max(0, free_bytes)


def _named(name: str) -> bytes:
    return struct.pack("=8x4088s", os.fsencode(name))


def _ioctl(directory: Path, request: int, argument: bytes) -> bytes:
    buffer = ctypes.create_string_buffer(argument, len(argument))
    with opened(directory) as descriptor:
        libc("ioctl", descriptor, ctypes.c_ulong(request), buffer)
    return buffer.raw
