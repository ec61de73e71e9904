"""Creates entries below a directory, and never follows a symbolic link while doing so."""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from types import TracebackType
from typing import Self

from swarmpy.runtime.storage.volume_data.entry import (
    HARD_LINK,
    Entry,
    UnsafePath,
    check_path,
    quoted,
)
from swarmpy.runtime.storage.volume_data.syscalls import write_at, write_back
from swarmpy.runtime.storage.volume_data.tree_reader import read_xattrs, xattr_names
from swarmpy.runtime.storage.volume_tree import HANDLE

DIRECTORY = os.O_RDONLY | os.O_DIRECTORY | os.O_NOFOLLOW | os.O_CLOEXEC
_FILE = os.O_RDWR | os.O_NOFOLLOW | os.O_CLOEXEC
_SELINUX_LABEL = b"security.selinux"
"""Assigned by the host's policy, so it is neither removed nor required."""
WRITEBACK_BYTES = 8 << 20
"""Writeback starts after this much data, so that the final sync has little left to do."""
RESERVE_BYTES = 256 << 20
"""A copy fails before it takes this much, or 5 % of a small disk, from the running tasks."""


class TreeWriter:
    """Writes entries in any order; a later entry replaces an earlier one with the same path.

    A directory gets its metadata when the writer leaves it, because adding an entry changes its
    mtime. Methods block, and raise OSError or UnsafePath.
    """

    def __init__(self, root: int) -> None:
        self._stack = [(os.dup(root), _describe_directory(root, b""))]
        """The open directories from the root down, each with the metadata that it will get."""
        self._unwritten_bytes = 0
        self._is_root = os.geteuid() == 0

    def __enter__(self) -> Self:
        return self

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        try:
            while self._stack and error is None:
                self._leave()
        finally:
            for descriptor, _ in self._stack:
                os.close(descriptor)

    def add(self, entry: Entry) -> None:
        """Create anything but a regular file. An existing directory keeps its content."""
        if not entry.path and entry.kind == stat.S_IFDIR:
            self._stack[0] = (self._stack[0][0], entry)
            return
        parent, name = self.locate(entry.path)
        if entry.kind == stat.S_IFDIR:
            self._stack.append((self._make_directory(parent, name), entry))
        elif entry.kind == HARD_LINK:
            self._link(entry, parent, name)
        else:
            remove_entry(parent, name)
            if entry.kind == stat.S_IFLNK:
                os.symlink(entry.target, name, dir_fd=parent)
            else:
                os.mknod(name, entry.kind | 0o600, entry.device, dir_fd=parent)
            _set_special_metadata(parent, name, entry)

    def open_file(self, path: bytes, *, existing: bool = False) -> int:
        """Return a descriptor of a new, empty file, or of an `existing` one."""
        parent, name = self.locate(path)
        if existing:
            self._allow_access(parent, name)
            return os.open(name, _FILE, dir_fd=parent)
        flags = _FILE | os.O_CREAT | os.O_EXCL
        try:
            return os.open(name, flags, 0o600, dir_fd=parent)
        except FileExistsError:
            remove_entry(parent, name)
            return os.open(name, flags, 0o600, dir_fd=parent)

    def write(self, descriptor: int, data: bytes | memoryview, offset: int) -> None:
        write_at(descriptor, data, offset)
        self._unwritten_bytes += len(data)
        if self._unwritten_bytes >= WRITEBACK_BYTES:
            self._unwritten_bytes = 0
            write_back(descriptor, wait=False)
            _require_reserve(descriptor)

    def remove(self, path: bytes) -> None:
        remove_entry(*self.locate(path))

    def locate(self, path: bytes) -> tuple[int, bytes]:
        """Return the descriptor of a path's directory, which is created if needed, and its name."""
        check_path(path)
        directory, _, name = path.rpartition(b"/")
        while (current := self._stack[-1][1].path) != directory:
            if not current or directory.startswith(current + b"/"):
                end = directory.find(b"/", len(current) + 1)
                self._enter(directory if end < 0 else directory[:end], path)
            else:
                self._leave()
        return self._stack[-1][0], name

    def _enter(self, directory: bytes, path: bytes) -> None:
        parent, name = self._stack[-1][0], directory.rpartition(b"/")[2]
        with suppress(FileExistsError):
            os.mkdir(name, dir_fd=parent)
            os.chmod(name, 0o755, dir_fd=parent)  # noqa: S103  as tar does
        try:
            descriptor = os.open(name, DIRECTORY, dir_fd=parent)
        except NotADirectoryError:
            raise _not_a_directory(path, directory) from None
        self._stack.append((descriptor, _describe_directory(descriptor, directory)))
        self._allow_access(parent, name)

    def _leave(self) -> None:
        descriptor, entry = self._stack.pop()
        try:
            set_metadata(descriptor, entry)
        finally:
            os.close(descriptor)

    def _make_directory(self, parent: int, name: bytes) -> int:
        try:
            os.mkdir(name, 0o700, dir_fd=parent)
        except FileExistsError:
            if stat.S_ISDIR(os.lstat(name, dir_fd=parent).st_mode):
                self._allow_access(parent, name)
            else:
                os.unlink(name, dir_fd=parent)
                os.mkdir(name, 0o700, dir_fd=parent)
        return os.open(name, DIRECTORY, dir_fd=parent)

    def _allow_access(self, parent: int, name: bytes) -> None:
        """Make a read-only file or directory writable for a daemon that is not root."""
        if not self._is_root and not stat.S_ISLNK(os.lstat(name, dir_fd=parent).st_mode):
            os.chmod(name, 0o700, dir_fd=parent)

    def _link(self, entry: Entry, parent: int, name: bytes) -> None:
        what = f"{quoted(entry.path)} is a hard link"
        source = os.dup(self._stack[0][0])
        try:
            check_path(entry.target)
            *directories, source_name = entry.target.split(b"/")
            for directory in directories:
                above, source = source, os.open(directory, HANDLE | os.O_DIRECTORY, dir_fd=source)
                os.close(above)
            if stat.S_ISDIR(os.lstat(source_name, dir_fd=source).st_mode):
                raise UnsafePath(f"{quoted(entry.target)} is a directory")  # noqa: TRY301
            if entry.target != entry.path:
                remove_entry(parent, name)
                os.link(
                    source_name, name, src_dir_fd=source, dst_dir_fd=parent, follow_symlinks=False
                )
        except UnsafePath as error:
            raise UnsafePath(f"{what}, and its target {error}") from None
        except FileNotFoundError, NotADirectoryError:
            target = quoted(entry.target)
            raise UnsafePath(f"{what} to {target}, which is not an earlier entry") from None
        finally:
            os.close(source)


def reserve_bytes(disk_bytes: int) -> int:
    return min(RESERVE_BYTES, disk_bytes // 20)


def _require_reserve(descriptor: int) -> None:
    disk = os.fstatvfs(descriptor)
    if disk.f_bavail * disk.f_frsize < reserve_bytes(disk.f_blocks * disk.f_frsize):
        raise OSError(errno.ENOSPC, os.strerror(errno.ENOSPC))


def _not_a_directory(path: bytes, directory: bytes) -> UnsafePath:
    return UnsafePath(
        f"{quoted(path)} leads through {quoted(directory)}, which is a symbolic link or a file"
    )


def _describe_directory(descriptor: int, path: bytes) -> Entry:
    status = os.fstat(descriptor)
    mode, xattrs = stat.S_IMODE(status.st_mode), read_xattrs(descriptor)
    return Entry(
        path, stat.S_IFDIR, mode, status.st_uid, status.st_gid, status.st_mtime_ns, xattrs=xattrs
    )


def set_metadata(descriptor: int, entry: Entry) -> None:
    """Apply an entry's metadata. The owner comes first: chown clears setuid and capabilities."""
    os.fchown(descriptor, entry.uid, entry.gid)
    set_xattrs(descriptor, entry.xattrs)
    os.fchmod(descriptor, entry.mode)
    os.utime(descriptor, ns=(entry.mtime_ns, entry.mtime_ns))


def _set_special_metadata(parent: int, name: bytes, entry: Entry) -> None:
    """Like `set_metadata`, for an entry that must not be opened."""
    os.chown(name, entry.uid, entry.gid, dir_fd=parent, follow_symlinks=False)
    handle = os.open(name, HANDLE, dir_fd=parent)
    try:
        set_xattrs(b"/proc/self/fd/%d" % handle, entry.xattrs)
    finally:
        os.close(handle)
    if entry.kind != stat.S_IFLNK:
        os.chmod(name, entry.mode, dir_fd=parent)
    os.utime(name, ns=(entry.mtime_ns, entry.mtime_ns), dir_fd=parent, follow_symlinks=False)


def set_xattrs(file: int | bytes, wanted: dict[bytes, bytes]) -> None:
    """Set exactly these attributes. Others can be left from an earlier pass, or inherited."""
    for name in xattr_names(file):
        if name not in wanted and name != _SELINUX_LABEL:
            os.removexattr(file, name)
    for name, value in wanted.items():
        try:
            os.setxattr(file, name, value)
        except OSError as error:
            if name != _SELINUX_LABEL:
                reason = f"{error.strerror} (extended attribute {quoted(name)})"
                raise OSError(error.errno, reason) from error


def remove_entry(parent: int, name: bytes) -> None:
    """Remove a name, if it exists, and everything below it. Holds one descriptor at any depth."""
    if _unlink(parent, name):
        return
    current = os.dup(parent)
    stack: list[tuple[bytes, Iterator[bytes], os.stat_result]]
    stack = [(b"", iter([name]), os.fstat(current))]
    try:
        while True:
            child = next(stack[-1][1], None)
            if child is None and len(stack) == 1:
                return
            if child is None:
                below, current = current, os.open(b"..", DIRECTORY, dir_fd=current)
                os.close(below)
                if not os.path.samestat(os.fstat(current), stack[-2][2]):
                    raise OSError(errno.EBUSY, "a directory was moved while it was being removed")
                os.rmdir(stack.pop()[0], dir_fd=current)
            elif not _unlink(current, child):
                if os.geteuid() != 0:
                    os.chmod(child, 0o700, dir_fd=current)
                above, current = current, os.open(child, DIRECTORY, dir_fd=current)
                os.close(above)
                names = map(os.fsencode, os.listdir(current))  # noqa: PTH208
                stack.append((child, names, os.fstat(current)))
    finally:
        os.close(current)


def _unlink(parent: int, name: bytes) -> bool:
    """Remove a name unless it is a directory. Return whether it is gone."""
    try:
        os.unlink(name, dir_fd=parent)
    except OSError as error:
        if error.errno == errno.EISDIR:
            return False
        if error.errno != errno.ENOENT:
            raise
    return True
