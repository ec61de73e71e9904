"""Reads a bind directory that tasks may be changing, within limits and without following links."""

import errno
import fcntl
import functools
import os
import posixpath
import signal
import stat
import time
from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from contextlib import contextmanager, nullcontext, suppress
from itertools import islice
from pathlib import Path
from typing import Final, NamedTuple

from swarmpy.core.storage.binds.delivery import FOREIGN, NAMES_MAX, fingerprint, is_within
from swarmpy.core.storage.binds.tree import ENTRIES_MAX, TREE_MAX_BYTES
from swarmpy.pb.binds_pb2 import FileTreeEntry
from swarmpy.runtime.storage.host_paths import opened
from swarmpy.runtime.storage.volume_tree import HANDLE, descriptor_path

SETTLED_NS: Final = 2_000_000_000
"""A file whose ctime is more recent could change again without getting another one."""
REMEMBERED_DIRECTORIES: Final = 16
_DISPLACED: Final = {errno.ENOENT, errno.EEXIST, errno.ENOTDIR, errno.ELOOP, errno.ENOTEMPTY}
"""The errors that a task's concurrent change causes."""


class _Found(NamedTuple):
    path: str
    """It is valid until the walk continues."""
    status: os.stat_result
    room_bytes: int
    """A larger file is not read."""


@contextmanager
def unless_displaced() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        if error.errno not in _DISPLACED:
            raise


def read_entry(path: str | Path, name: str, room_bytes: int) -> FileTreeEntry | None:
    """Return None unless it is a directory, or a small file that nothing has open for writing."""
    handle = os.open(path, HANDLE)
    try:
        found = os.fstat(handle)
        entry = FileTreeEntry(path=name, mode=found.st_mode & 0o777, uid=found.st_uid)
        entry.gid, entry.directory = found.st_gid, stat.S_ISDIR(found.st_mode)
        if not stat.S_ISREG(found.st_mode) or found.st_size > room_bytes:
            return entry if entry.directory else None
        with descriptor_path(handle).open("rb") as file:
            if _has_writer(file.fileno()):
                return None
            entry.data = file.read(found.st_size + 1)
        return entry
    finally:
        os.close(handle)


def _has_writer(descriptor: int) -> bool:
    """A read lease is refused while there is a writer; see fcntl(2)."""
    try:
        fcntl.fcntl(descriptor, fcntl.F_SETSIG, signal.SIGURG)  # SIGIO would end this process
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_RDLCK)
        fcntl.fcntl(descriptor, fcntl.F_SETLEASE, fcntl.F_UNLCK)
    except OSError as error:
        return error.errno == errno.EAGAIN
    return False


def read_entries(
    root: Path, names: Collection[str] | None = None, excluded: Collection[str] = ()
) -> Iterator[tuple[str, FileTreeEntry | None]]:
    """Yield the root and its entries, breadth first. What is not among `names` is only listed."""
    yield "", FileTreeEntry(directory=True, mode=0o700)
    for name, found in _walk(root, names, excluded):
        with suppress(FileNotFoundError):
            yield name, read_entry(found.path, name, found.room_bytes) if found else None


def read_listing(
    root: Path, names: Collection[str], excluded: Collection[str] = (), edited: Collection[str] = ()
) -> dict[str, str]:
    """Like `read_entries`, but return only fingerprints. The caller has locked the directory.

    A text file is read again only if its inode has changed, or if it is among the `edited` ones.
    Any other file may be a database, for which it matters whether a task has it open.
    """
    remembered, listing = _remembered(root), {}
    settled_ns = time.time_ns() - SETTLED_NS
    for name, found in _walk(root, names, excluded):
        if found is None:
            listing[name] = FOREIGN
            continue
        status = found.status
        version = status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns
        if name not in edited and name in remembered and remembered[name][0] == version:
            listing[name] = remembered[name][1]
            continue
        remembered.pop(name, None)
        with suppress(FileNotFoundError):
            entry = read_entry(found.path, name, found.room_bytes)
            listing[name] = fingerprint(entry)
            if entry and _is_text(entry.data) and status.st_ctime_ns < settled_ns:
                remembered[name] = version, listing[name]
    if len(remembered) > 2 * ENTRIES_MAX:  # most of these files have been deleted
        remembered.clear()
    return listing


def _is_text(data: bytes) -> bool:
    return bool(data) and b"\0" not in data


@functools.lru_cache(REMEMBERED_DIRECTORIES)
def _remembered(_root: Path) -> dict[str, tuple[tuple[int, ...], str]]:
    """Return a directory's cache: name -> the version of its inode, and its fingerprint."""
    return {}


def _walk(
    root: Path, names: Collection[str] | None, excluded: Collection[str]
) -> Iterator[tuple[str, _Found | None]]:
    """Yield each relative path, with None if it is only listed."""
    expected = _children_by_parent((*(names or ()), *excluded))
    waiting, count, room_bytes = [""], 1, 2 * TREE_MAX_BYTES
    for parent in waiting:
        guard = unless_displaced() if parent else nullcontext()
        with guard, opened(root / parent) as safe, os.scandir(safe) as items:
            more = NAMES_MAX if names is not None else max(ENTRIES_MAX - count, 0) + 2
            listed = (one.name for one in items if one.name not in expected[parent])
            for child in sorted({*expected[parent], *islice(listed, more)}):
                text = os.fsencode(child).decode(errors="replace")
                name, path = posixpath.join(parent, text), f"{safe}/{child}"
                is_read = count <= ENTRIES_MAX if names is None else child in expected[parent]
                count += 1
                if not is_read or text != child or is_within(name, excluded):
                    yield name, None
                    continue
                try:
                    status = os.lstat(path)
                except FileNotFoundError:
                    continue
                yield name, _Found(path, status, room_bytes)
                if stat.S_ISDIR(status.st_mode):
                    waiting.append(name)
                elif status.st_size <= room_bytes:
                    room_bytes -= status.st_size


def _children_by_parent(names: Iterable[str]) -> defaultdict[str, set[str]]:
    children = defaultdict[str, set[str]](set)
    for name in names:
        parent = ""
        for part in name.split("/"):
            if part not in {"", "."}:
                children[parent].add(part)
                parent = f"{parent}/{part}" if parent else part
    return children
