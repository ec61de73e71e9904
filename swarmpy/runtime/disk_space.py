"""How much room a file system has."""

from __future__ import annotations

import shutil

from swarmpy.interfaces import DiskSpace


def disk_space(path: str) -> DiskSpace:
    """Return the room of the file system that `path` is on. Raises OSError."""
    usage = shutil.disk_usage(path)
    return DiskSpace(path, usage.free, usage.total)
