"""Walks a directory tree that containers may change meanwhile, without ever leaving it.

Each name is opened with O_PATH and O_NOFOLLOW relative to its parent's descriptor, and all further
access goes through that handle. A name that is replaced with a symbolic link or a device node is
therefore neither followed nor opened.
"""

import errno
import os
import stat
from collections.abc import Container, Generator, Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from swarmpy.core.storage.backups.files import SINGLE_FILE
from swarmpy.runtime.storage.volume_data.entry import HARD_LINK, MAX_DEPTH, Entry, Totals
from swarmpy.runtime.storage.volume_data.syscalls import SECTOR_BYTES, data_extents
from swarmpy.runtime.storage.volume_tree import HANDLE


@dataclass(slots=True)
class Found:
    """An entry of the tree. Its descriptors are valid until the walk continues."""

    path: bytes
    status: os.stat_result
    handle: int
    kind: int
    first_path: bytes = b""
    """For a hard link, the name under which the file was found first."""
    content: int = -1

    def open(self) -> int:
        """Return a descriptor for reading a regular file."""
        if self.content < 0:
            self.content = os.open(b"/proc/self/fd/%d" % self.handle, os.O_RDONLY | os.O_CLOEXEC)
        return self.content

    def extents(self) -> Iterable[tuple[int, int]]:
        """Return the (start, end) of the parts of a regular file that are not holes."""
        size = self.status.st_size
        if self.status.st_blocks * SECTOR_BYTES >= size:
            return [(0, size)] if size else []
        return data_extents(self.open(), 0, size)

    def entry(self) -> Entry:
        status, kind = self.status, self.kind
        mode = stat.S_IMODE(status.st_mode)
        entry = Entry(self.path, kind, mode, status.st_uid, status.st_gid, status.st_mtime_ns)
        if kind == stat.S_IFREG:
            entry.size, entry.xattrs = status.st_size, read_xattrs(self.open())
        elif kind == HARD_LINK:
            entry.target = self.first_path
        else:
            entry.device = status.st_rdev
            entry.xattrs = read_xattrs(b"/proc/self/fd/%d" % self.handle)
            if kind == stat.S_IFLNK:
                entry.target = os.readlink(b"", dir_fd=self.handle)
        return entry


def walk(root: int, totals: Totals, skipped: Container[bytes] = ()) -> Generator[Found]:
    """Yield the root and everything below it: parents first, and names in byte order.

    Sockets, names that disappear and the paths in `skipped` are left out. Memory grows only with
    the largest directory and the number of files that have several names. Keeps `totals.path`
    current. A root that is a regular file appears as a directory with the only entry SINGLE_FILE.
    """
    first_paths: dict[tuple[int, int], bytes] = {}
    if stat.S_ISREG((status := os.fstat(root)).st_mode):
        yield Found(b"", Path("/").stat(), root, stat.S_IFDIR)
        yield Found(SINGLE_FILE.encode(), status, root, stat.S_IFREG, content=root)
        return
    yield Found(b"", status, root, stat.S_IFDIR)
    stack = [_open_directory(root, b"", totals.attached)]
    try:
        while stack:
            directory, prefix, names = stack[-1]
            name = next(names, None)
            if name is None:
                os.close(stack.pop()[0])
                continue
            totals.path = path = prefix + name
            if path in skipped:
                continue
            if len(stack) > MAX_DEPTH:
                raise OSError(errno.ENAMETOOLONG, f"nested more than {MAX_DEPTH} levels deep")
            found = _find(directory, totals.attached.get(path, name), path, first_paths)
            if found is None:
                continue
            try:
                yield found
                if found.kind == stat.S_IFDIR:
                    stack.append(_open_directory(found.handle, path + b"/"))
            finally:
                os.close(found.handle)
                if found.content >= 0:
                    os.close(found.content)
    finally:
        for directory, _, _ in stack:
            os.close(directory)


def _find(
    directory: int, name: bytes, path: bytes, first_paths: dict[tuple[int, int], bytes]
) -> Found | None:
    try:
        handle = os.open(name, HANDLE, dir_fd=directory)
    except FileNotFoundError:
        return None
    status = os.fstat(handle)
    kind = stat.S_IFMT(status.st_mode)
    if kind == stat.S_IFSOCK:
        os.close(handle)
        return None
    if status.st_nlink > 1 and kind != stat.S_IFDIR:
        first = first_paths.setdefault((status.st_dev, status.st_ino), path)
        if first != path:
            return Found(path, status, handle, HARD_LINK, first)
    return Found(path, status, handle, kind)


def _open_directory(
    handle: int, prefix: bytes, more: Iterable[bytes] = ()
) -> tuple[int, bytes, Iterator[bytes]]:
    names = os.listdir(b"/proc/self/fd/%d" % handle)  # noqa: PTH208  names stay bytes
    return os.dup(handle), prefix, iter(sorted({*names, *more}))


def xattr_names(file: int | bytes) -> list[bytes]:
    try:
        return [os.fsencode(name) for name in os.listxattr(file)]
    except OSError as error:
        if error.errno == errno.EOPNOTSUPP:
            return []
        raise


def read_xattrs(file: int | bytes) -> dict[bytes, bytes]:
    values = {}
    for name in sorted(xattr_names(file)):
        try:
            values[name] = os.getxattr(file, name)
        except OSError as error:
            if error.errno != errno.ENODATA:  # removed since it was listed
                raise
    return values
