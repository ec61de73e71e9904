"""Inspects and creates the sources of bind mounts on this host, and writes file trees."""

from __future__ import annotations

import asyncio
import os
import stat
from collections.abc import Sequence
from pathlib import Path

from swarmpy.core.storage.binds.tree import ENTRIES_MAX, PLACEHOLDERS, check_tree
from swarmpy.pb.binds_pb2 import (
    PATH_STATE_EMPTY,
    PATH_STATE_MISSING,
    PATH_STATE_PRESENT,
    PATH_STATE_UNKNOWN,
    FileTree,
    FileTreeEntry,
    NewPath,
    PathState,
)
from swarmpy.runtime.id_mapping import UNMAPPED, IdMapping

INSPECTION_TIMEOUT_S = 3.0


class PathInspector:
    """A path on an unresponsive network share is unknown, and occupies at most one thread."""

    def __init__(self) -> None:
        self._running: dict[str, asyncio.Future[PathState.ValueType]] = {}

    async def inspect(self, paths: Sequence[str]) -> dict[str, PathState.ValueType]:
        loop = asyncio.get_running_loop()
        self._running = {path: one for path, one in self._running.items() if not one.done()}
        for path in set(paths) - self._running.keys():
            self._running[path] = loop.run_in_executor(None, path_state, path)
        futures = {path: self._running[path] for path in paths}
        if futures:
            await asyncio.wait(futures.values(), timeout=INSPECTION_TIMEOUT_S)
        return {
            path: future.result() if future.done() else PATH_STATE_UNKNOWN
            for path, future in futures.items()
        }


def path_state(path: str) -> PathState.ValueType:
    try:
        status = Path(path).stat()
    except (FileNotFoundError, NotADirectoryError):
        # The target of a dangling link may be a share that is not mounted.
        return PATH_STATE_UNKNOWN if os.path.lexists(path) else PATH_STATE_MISSING
    except (OSError, ValueError):
        return PATH_STATE_UNKNOWN
    if stat.S_ISDIR(status.st_mode):
        return PATH_STATE_EMPTY if _is_empty(path) else PATH_STATE_PRESENT
    is_empty_file = stat.S_ISREG(status.st_mode) and not status.st_size
    return PATH_STATE_EMPTY if is_empty_file else PATH_STATE_PRESENT


def _is_empty(directory: str) -> bool:
    """Return whether it has only a few directories and placeholders, all of them readable."""
    waiting = [directory]
    try:
        for current in waiting:
            with os.scandir(current) as entries:
                for entry in entries:
                    if entry.is_dir(follow_symlinks=False) and len(waiting) <= ENTRIES_MAX:
                        waiting.append(entry.path)
                    elif entry.name not in PLACEHOLDERS:
                        return False
    except OSError:
        return False
    return True


def create_path(new: NewPath, mapping: IdMapping = UNMAPPED) -> None:
    """Create a path with its parents. An existing one is not changed. Raises OSError."""
    path = Path(new.path)
    if os.path.lexists(path):
        return
    check_tree(new.content)
    for parent in reversed(path.parents):
        if not os.path.lexists(parent):
            _write_entry(parent, _own_directory())
    tree = new.content if new.content.entries else FileTree(entries=[_own_directory()])
    write_tree(path, tree, mapping)


def _own_directory() -> FileTreeEntry:
    return FileTreeEntry(directory=True, mode=0o755, uid=os.geteuid(), gid=os.getegid())


def write_tree(root: Path, tree: FileTree, mapping: IdMapping = UNMAPPED) -> None:
    """Write a checked tree at a path that does not exist. Owners are set only by root.

    The directories have mode 0700 until the whole tree is written, so that another user cannot
    redirect a write with a symbolic link.
    """
    for entry in tree.entries:
        _create_entry(root / entry.path, entry)
    for entry in reversed(tree.entries):
        _set_permissions(root / entry.path, entry, mapping)


def _write_entry(path: Path, entry: FileTreeEntry) -> None:
    _create_entry(path, entry)
    _set_permissions(path, entry, UNMAPPED)


def _create_entry(path: Path, entry: FileTreeEntry) -> None:
    if entry.directory:
        path.mkdir(mode=0o700)
    else:
        path.touch(mode=0o600, exist_ok=False)
        path.write_bytes(entry.data)


def _set_permissions(path: Path, entry: FileTreeEntry, mapping: IdMapping) -> None:
    is_root = os.geteuid() == 0
    # Another user could not remove the entries of its own read-only directory.
    path.chmod(entry.mode | (0o700 if entry.directory and not is_root else 0))
    if is_root:
        os.chown(
            path, mapping.host_uid(entry.uid), mapping.host_gid(entry.gid), follow_symlinks=False
        )
