"""Measures the disk space of a directory tree. Functions block, and raise OSError."""

import os
from collections.abc import Callable, Container
from contextlib import closing
from pathlib import Path

from swarmpy.core.model.volumes import NETWORK_FILE_SYSTEMS
from swarmpy.errors import WrongState
from swarmpy.interfaces.volume_data import Usage
from swarmpy.runtime.storage.survey import MOUNTS, file_system_type, mount_points
from swarmpy.runtime.storage.volume_data.entry import Totals
from swarmpy.runtime.storage.volume_data.staging import opened
from swarmpy.runtime.storage.volume_data.syscalls import SECTOR_BYTES
from swarmpy.runtime.storage.volume_data.tree_reader import walk


def allocated(
    directory: Path, is_cancelled: Callable[[], bool], skipped: Container[bytes] = ()
) -> Usage:
    """Add up the blocks of a tree, as `du` does. No link is followed, and a file counts once."""
    total = 0
    with opened(directory) as root, closing(walk(root, Totals(), skipped)) as tree:
        for found in tree:
            if is_cancelled():
                return Usage(total, is_complete=False)
            if not found.first_path:
                total += found.status.st_blocks * SECTOR_BYTES
    return Usage(total, is_complete=True)


def allocated_without_mounts(directory: Path, is_cancelled: Callable[[], bool]) -> Usage:
    """Like `allocated`, but without what is mounted below the directory.

    The mount table decides, and not the device: a bind mount can have the same device, and asking
    an unresponsive share for its device would block.
    """
    prefix = os.path.realpath(directory).rstrip("/") + "/"
    points = (point for point, _ in mount_points(os.fsdecode(MOUNTS.read_bytes())))
    below = {os.fsencode(one.removeprefix(prefix)) for one in points if one.startswith(prefix)}
    return allocated(directory, is_cancelled, below)


def require_own_disk(path: str) -> None:
    """Raise WrongState for a path on a share. It is not touched, because that may block forever."""
    if file_system_type(path, os.fsdecode(MOUNTS.read_bytes())) in NETWORK_FILE_SYSTEMS:
        raise WrongState("its data is on a network file system")
