"""A btrfs file system in a file, mounted through a loop device. All functions block.

The file is fully allocated, so a full host disk cannot fail a write of the file system inside it.
Two loop devices on one file would destroy that file system. The device therefore holds a lock on
the file, and one that is still attached is used again. It is freed with its last mount.
"""

import errno
import fcntl
import os
import struct
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from io import FileIO
from pathlib import Path
from typing import Final

from swarmpy.runtime.storage.btrfs import subvolumes
from swarmpy.runtime.storage.btrfs.support import program
from swarmpy.runtime.storage.volume_data.staging import sync_directory
from swarmpy.system import linux

_SET_FD, _CLEAR_FD, _SET_STATUS, _GET_STATUS = 0x4C00, 0x4C01, 0x4C04, 0x4C05
_SET_CAPACITY, _SET_DIRECT_IO, _SET_BLOCK_SIZE, _GET_FREE = 0x4C07, 0x4C08, 0x4C09, 0x4C82
_AUTOCLEAR: Final = 4
_STATUS: Final = struct.Struct("=QQ36xI176x")
"""The file's device and inode, and the flags, in `struct loop_info64`."""
BLOCK_BYTES: Final = 4096
ATTACH_ATTEMPTS: Final = 100
"""Another program can take a free loop device first."""


def create(file: Path, size_bytes: int) -> None:
    """Create the file atomically. Raises OSError."""
    new = file.with_suffix(".new")
    try:
        with _opened(new, os.O_CREAT | os.O_TRUNC) as descriptor:
            os.posix_fallocate(descriptor, 0, size_bytes)
            argv = [program("mkfs.btrfs"), "-q", "--nodiscard", "--metadata=single", str(new)]
            done = subprocess.run(argv, capture_output=True, check=False)
            if done.returncode:
                output = done.stderr.decode(errors="replace").strip()
                raise OSError(errno.EIO, f"mkfs.btrfs failed: {output}")
            os.posix_fallocate(descriptor, 0, size_bytes)
            os.fsync(descriptor)
        new.rename(file)
    finally:
        new.unlink(missing_ok=True)
    sync_directory(file.parent)


def mount(file: Path, target: Path) -> None:
    """Raises OSError."""
    with _attached(file) or _attach(file) as device:
        linux.mount(Path(device.name), target, "btrfs", "nodiscard")


def resize(file: Path, target: Path, size_bytes: int) -> None:
    """Enlarge the file and its mounted file system. Repeating this finishes an interrupted call."""
    with _opened(file) as descriptor:
        old_bytes = os.fstat(descriptor).st_size
        try:
            os.posix_fallocate(descriptor, 0, max(size_bytes, old_bytes))
        except OSError:
            os.ftruncate(descriptor, old_bytes)
            raise
        os.fsync(descriptor)
    device = _attached(file)
    if device is None:
        raise OSError(errno.ENXIO, f"{file} was replaced while it was mounted")
    with device:
        fcntl.ioctl(device, _SET_CAPACITY)
    subvolumes.use_whole_device(target)


def fill_holes(file: Path) -> None:
    """Allocate again what `fstrim` has returned to the host."""
    status = file.stat()
    if status.st_blocks * 512 < status.st_size:
        with _opened(file) as descriptor:
            os.posix_fallocate(descriptor, 0, status.st_size)


def _attached(file: Path) -> FileIO | None:
    """Open the loop device that has the file. It stays attached while it is open."""
    status = file.stat()
    for entry in Path("/sys/block").glob("loop*/loop/backing_file"):
        with suppress(FileNotFoundError), ExitStack() as stack:
            try:
                # The path may be one of another mount namespace, or of a detached mount.
                if Path(os.fsdecode(entry.read_bytes().strip())).name != file.name:
                    continue
                device = stack.enter_context(FileIO(f"/dev/{entry.parts[3]}"))
                found = _STATUS.unpack(fcntl.ioctl(device, _GET_STATUS, bytes(_STATUS.size)))
            except OSError as error:
                if error.errno not in {errno.ENXIO, errno.ENODEV}:  # it is being detached
                    raise
                continue
            if found[:2] == (status.st_dev, status.st_ino):
                stack.pop_all()
                return device
    return None


def _attach(file: Path) -> FileIO:
    with _opened(file) as descriptor, FileIO("/dev/loop-control", "r+") as control:
        try:
            fcntl.flock(descriptor, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            raise OSError(errno.EBUSY, f"another loop device still has {file}") from None
        for _ in range(ATTACH_ATTEMPTS):
            with ExitStack() as stack:
                try:
                    name = f"/dev/loop{fcntl.ioctl(control, _GET_FREE)}"
                    device = stack.enter_context(FileIO(name, "r+"))
                    fcntl.ioctl(device, _SET_FD, descriptor)
                except OSError as error:
                    if error.errno not in {errno.EBUSY, errno.ENXIO}:
                        raise
                    continue
                stack.callback(fcntl.ioctl, device, _CLEAR_FD)
                fcntl.ioctl(device, _SET_STATUS, _STATUS.pack(0, 0, _AUTOCLEAR))
                with suppress(OSError):  # without direct I/O, the host caches the data twice
                    fcntl.ioctl(device, _SET_BLOCK_SIZE, BLOCK_BYTES)
                    fcntl.ioctl(device, _SET_DIRECT_IO, 1)
                stack.pop_all()
                return device
    raise OSError(errno.EBUSY, "no loop device is free")


@contextmanager
def _opened(file: Path, flags: int = 0) -> Iterator[int]:
    descriptor = os.open(file, os.O_RDWR | os.O_CLOEXEC | flags, 0o600)
    try:
        yield descriptor
    finally:
        os.close(descriptor)
