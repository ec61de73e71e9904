"""Measures the free space of a file system."""

from __future__ import annotations

import shutil

from swarmpy.interfaces import DiskSpace


def disk_space(path: str) -> DiskSpace:
    """Return the size and free space of the file system that contains `path`. Raises OSError."""
    usage = shutil.disk_usage(path)
    return DiskSpace(path, usage.free, usage.total)
