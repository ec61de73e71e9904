"""File operations inside a volume that never leave it, whatever its containers do meanwhile.

Every path component is opened relative to its parent's descriptor with O_NOFOLLOW, and all changes
are made through descriptors. Replacing an entry with a symbolic link therefore has no effect on
anything outside the volume. All functions block and raise OSError.
"""

import errno
import os
import stat
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path, PurePosixPath

HANDLE = os.O_PATH | os.O_NOFOLLOW | os.O_CLOEXEC
FILE_BITS = 0o660
DIRECTORY_BITS = 0o770 | stat.S_ISGID
NEW_DIRECTORY_MODE = 0o777
"""As in an emptyDir, any user of the pod can write to a directory created for a subPath."""


def descriptor_path(descriptor: int) -> Path:
    """Return a path that refers to an open file itself, even after it is renamed or replaced."""
    return Path(f"/proc/self/fd/{descriptor}")


def open_sub_path(root: Path, sub_path: str, *, mode: int = NEW_DIRECTORY_MODE) -> int:
    """Return an O_PATH descriptor of a path below `root`, creating missing directories.

    Symbolic links are followed only if they resolve to a place inside `root`.
    """
    root = Path(os.path.realpath(root))
    resolved = PurePosixPath(os.path.realpath(root / sub_path))
    if not resolved.is_relative_to(root):
        raise OSError(errno.EXDEV, "a symbolic link leads out of the volume")
    descriptor = os.open(root, HANDLE | os.O_DIRECTORY)
    for name in resolved.relative_to(root).parts:
        parent = descriptor
        try:
            descriptor = _open_or_create(parent, name, mode)
        finally:
            os.close(parent)
    return descriptor


def _open_or_create(parent: int, name: str, mode: int) -> int:
    is_new = False
    try:
        descriptor = os.open(name, HANDLE, dir_fd=parent)
    except FileNotFoundError:
        with suppress(FileExistsError):
            os.mkdir(name, dir_fd=parent)
            is_new = True
        descriptor = os.open(name, HANDLE, dir_fd=parent)
    try:
        _check_opened(descriptor, mode if is_new else None)
    except OSError:
        os.close(descriptor)
        raise
    return descriptor


def _check_opened(descriptor: int, new_mode: int | None) -> None:
    found = os.fstat(descriptor).st_mode
    if stat.S_ISLNK(found):
        raise OSError(errno.ELOOP, "a symbolic link cannot be resolved inside the volume")
    if new_mode is not None and stat.S_ISDIR(found):
        descriptor_path(descriptor).chmod(new_mode | (found & stat.S_ISGID))


def set_group(root: Path, group: int, *, on_root_mismatch: bool = False) -> None:
    """Give a group read and write access to a volume, and make new files inherit the group.

    Symbolic links and other file systems are skipped. A directory is changed after its contents,
    so a matching root means that an earlier call has finished.
    """
    top = os.open(root, os.O_PATH | os.O_DIRECTORY | os.O_CLOEXEC)
    stack: list[tuple[int, Iterator[str]]] = [(top, iter(()))]
    try:
        found = os.fstat(top)
        if on_root_mismatch and _has_group(found, group):
            return
        stack[0] = (top, _names(top))
        while stack:
            directory, names = stack[-1]
            name = next(names, None)
            if name is None:
                _change(directory, group)
                os.close(stack.pop()[0])
                continue
            with suppress(FileNotFoundError):
                _visit(os.open(name, HANDLE, dir_fd=directory), found.st_dev, group, stack)
    finally:
        for descriptor, _ in stack:
            os.close(descriptor)


def _visit(
    descriptor: int, device: int, group: int, stack: list[tuple[int, Iterator[str]]]
) -> None:
    """Change a file, or push a directory. Takes ownership of the descriptor."""
    try:
        found = os.fstat(descriptor)
        if stat.S_ISLNK(found.st_mode) or found.st_dev != device:
            return
        if stat.S_ISDIR(found.st_mode):
            names = _names(descriptor)
            stack.append((os.dup(descriptor), names))
        elif not (stat.S_ISBLK(found.st_mode) or stat.S_ISCHR(found.st_mode)):
            _change(descriptor, group)
    finally:
        os.close(descriptor)


def _names(directory: int) -> Iterator[str]:
    return iter([entry.name for entry in descriptor_path(directory).iterdir()])


def _bits(found: os.stat_result) -> int:
    return DIRECTORY_BITS if stat.S_ISDIR(found.st_mode) else FILE_BITS


def _has_group(found: os.stat_result, group: int) -> bool:
    return found.st_gid == group and found.st_mode & _bits(found) == _bits(found)


def _change(descriptor: int, group: int) -> None:
    if not _has_group(os.fstat(descriptor), group):
        path = descriptor_path(descriptor)
        os.chown(path, -1, group)
        found = os.fstat(descriptor)  # chown has cleared the set-id bits of a program
        path.chmod(stat.S_IMODE(found.st_mode) | _bits(found))
