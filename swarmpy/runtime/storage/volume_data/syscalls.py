"""File system calls that Python does not expose. All functions block and raise OSError."""

import ctypes
import errno
import fcntl
import os
import struct
from collections.abc import Iterator
from pathlib import Path

from swarmpy.system.linux import BTRFS_MAGIC, file_system_type, libc, syscall

_AT_FDCWD, _RENAME_NOREPLACE, _RENAME_EXCHANGE = -100, 1, 2
_PUNCH_HOLE_KEEP_SIZE = 3
_START_WRITEBACK, _WAIT_FOR_WRITEBACK = 2, 7
_EXT4, _XFS, _F2FS = 0xEF53, 0x58465342, 0xF2F52010
_FICLONERANGE = 0x4020940D
_ZEROS_BYTES = 1 << 20
SECTOR_BYTES = 512


def exchange(first: Path, second: Path) -> None:
    """Swap two directories atomically."""
    names = os.fsencode(first), os.fsencode(second)
    syscall("renameat2", _AT_FDCWD, names[0], _AT_FDCWD, names[1], _RENAME_EXCHANGE)


def rename_exclusive(old: Path, new: Path) -> None:
    """Raise FileExistsError instead of replacing `new`. That is not atomic on NFS and older ZFS."""
    names = os.fsencode(old), os.fsencode(new)
    try:
        syscall("renameat2", _AT_FDCWD, names[0], _AT_FDCWD, names[1], _RENAME_NOREPLACE)
    except OSError as error:
        if error.errno != errno.EINVAL:  # the kernel reports EEXIST first
            raise
        old.rename(new)


def sync_file_system(descriptor: int) -> None:
    libc("syncfs", descriptor)


def write_back(descriptor: int, *, wait: bool) -> None:
    """Write a file's dirty pages to the device, without flushing the device's cache."""
    flags = _WAIT_FOR_WRITEBACK if wait else _START_WRITEBACK
    libc("sync_file_range", descriptor, ctypes.c_int64(0), ctypes.c_int64(0), flags)


def timestamps_track_mapped_writes(descriptor: int) -> bool:
    """Return whether a write to a clean, memory-mapped page updates the file's ctime."""
    return file_system_type(descriptor) in {_EXT4, _XFS, BTRFS_MAGIC, _F2FS}


def may_have_reflinks(descriptor: int) -> bool:
    """ZFS is left out, because its clone of a busy file waits for the next transaction group."""
    return file_system_type(descriptor) in {_XFS, BTRFS_MAGIC}


def clone_range(source: int, target: int, offset: int, length: int) -> None:
    """Let `target` share a range of `source`, with its holes. Length 0 means up to the end."""
    fcntl.ioctl(target, _FICLONERANGE, struct.pack("qQQQ", source, offset, length, offset))


def punch_hole(descriptor: int, start: int, end: int) -> None:
    """Deallocate a range, or fill its data with zeros if the file system cannot."""
    try:
        range_ = ctypes.c_int64(start), ctypes.c_int64(end - start)
        libc("fallocate", descriptor, _PUNCH_HOLE_KEEP_SIZE, *range_)
    except OSError as error:
        if error.errno != errno.EOPNOTSUPP:
            raise
        for first, last in data_extents(descriptor, start, end):
            for offset in range(first, last, _ZEROS_BYTES):
                write_at(descriptor, bytes(min(_ZEROS_BYTES, last - offset)), offset)


def data_extents(descriptor: int, start: int, end: int) -> Iterator[tuple[int, int]]:
    """Yield the (start, end) of each part of a range that is not a hole."""
    while start < end:
        try:
            start = os.lseek(descriptor, start, os.SEEK_DATA)
            hole = os.lseek(descriptor, start, os.SEEK_HOLE)
        except OSError as error:
            if error.errno == errno.ENXIO:
                return
            raise
        if start >= end:
            return
        # tar needs aligned extents, and a file that shrinks meanwhile can end anywhere.
        hole = max(hole, start + 1)
        hole = min(end, hole + -hole % SECTOR_BYTES)
        yield start, hole
        start = hole


def read_at(descriptor: int, length: int, offset: int) -> bytes:
    """Read exactly `length` bytes. Zeros stand in for what lies past the end of the file."""
    data = os.pread(descriptor, length, offset)
    while len(data) < length:
        missing = length - len(data)
        data += os.pread(descriptor, missing, offset + len(data)) or bytes(missing)
    return data


def write_at(descriptor: int, data: bytes | memoryview, offset: int) -> None:
    written = os.pwrite(descriptor, data, offset)
    while written < len(data):
        written += os.pwrite(descriptor, data[written:], offset + written)
