"""Measures the free space of a file system, and the size of files."""

import contextlib
import shutil
from pathlib import Path

from swarmpy.interfaces import DiskSpace


def disk_space(path: str) -> DiskSpace:
    """Return the size and free space of the file system that contains `path`. Raises OSError."""
    usage = shutil.disk_usage(path)
    return DiskSpace(path, usage.free, usage.total)


def tree_bytes(*paths: Path) -> int:
    """Return the total size of these files and of all files below them. Unreadable ones count 0."""
    total = 0
    for path in paths:
        with contextlib.suppress(OSError):
            for entry in path.rglob("*") if path.is_dir() else [path]:
                with contextlib.suppress(OSError):
                    total += 0 if entry.is_dir() else entry.lstat().st_size
    return total
