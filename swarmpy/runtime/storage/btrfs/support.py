"""Finds out whether a host can store volumes in btrfs. Every node imports this module."""

import errno
import os
import shutil
import socket
import struct
from contextlib import suppress
from pathlib import Path
from typing import Final

from swarmpy.system.linux import BTRFS_MAGIC, file_system_type

POOLS_DIRECTORY: Final = "swarmpy-pools"
"""In the engine's data directory, so that pools are on the disk that has the other volumes."""
_CAP_SYS_ADMIN: Final = 21


def program(name: str) -> str:
    """Return the path of a program of btrfs-progs. Raises OSError if it is not installed."""
    found = shutil.which(name) or shutil.which(name, path="/usr/sbin:/sbin:/usr/bin:/bin")
    if found is None:
        raise OSError(errno.ENOPKG, "btrfs-progs is not installed")
    return found


def is_btrfs(path: Path) -> bool:
    return file_system_type(path) == BTRFS_MAGIC


def snapshots_error(engine_url: str, engine_root: Path) -> str:
    """Return why this process cannot give pools to an engine, or "" if it can. This blocks."""
    if not engine_url.startswith("unix://"):
        return "its Docker Engine is not on a local socket"
    try:
        return _host_error(engine_url.removeprefix("unix://"), engine_root)
    except OSError as error:
        return str(error.strerror)


def _host_error(engine_socket: str, engine_root: Path) -> str:
    if not _may_mount():
        return "its daemon does not run as root"
    if not engine_root.is_dir() or not _shares_mounts(engine_socket):
        return "its daemon is not in the mount namespace of its Docker Engine"
    if not _kernel_has_btrfs():
        return "its kernel has no btrfs"
    program("btrfs")
    program("mkfs.btrfs")
    has_loop_devices = Path("/dev/loop-control").exists()
    return "" if has_loop_devices or is_btrfs(engine_root) else "its kernel has no loop devices"


def _may_mount() -> bool:
    status = Path("/proc/self/status").read_text().splitlines()
    effective = next(line.split()[1] for line in status if line.startswith("CapEff:"))
    return bool(int(effective, 16) >> _CAP_SYS_ADMIN & 1)


def _kernel_has_btrfs() -> bool:
    """The first mount loads the module."""
    module = Path("/lib/modules", os.uname().release, "kernel/fs/btrfs")
    return "btrfs" in Path("/proc/filesystems").read_text().split() or module.exists()


def _shares_mounts(engine_socket: str) -> bool:
    """Return whether the engine sees our mounts. Those of the init process reach every service."""
    own = Path("/proc/self/ns/mnt")
    with suppress(OSError):
        if own.samefile("/proc/1/ns/mnt"):
            return True
    with suppress(OSError), socket.socket(socket.AF_UNIX) as connection:
        connection.settimeout(1)
        connection.connect(engine_socket)
        credentials = connection.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, 12)
        return own.samefile(f"/proc/{struct.unpack('3i', credentials)[0]}/ns/mnt")
    return False
