"""Inspects and creates the sources of bind mounts on this host, and writes file trees.

A task can create symbolic links in its stack's own directory, so none is followed there. That
directory itself may be a link, because no task can replace it.
"""

import errno
import os
import posixpath
import shutil
import stat
import zlib
from collections import defaultdict
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, nullcontext, suppress
from pathlib import Path

from swarmpy.core.model.binds import PROJECTS_DIRECTORY, root_of, stack_of
from swarmpy.core.storage.binds.tree import ENTRIES_MAX, PLACEHOLDERS, check_tree
from swarmpy.errors import TaskRefused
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
from swarmpy.runtime.storage.volume_data.syscalls import sync_file_system
from swarmpy.runtime.storage.volume_tree import descriptor_path

UNFINISHED = ".swarmpy-new-"
"""Starts the name of a path while its content is being written."""
REPLACED = ".swarmpy-replaced"
"""The directory in a mount point that has its old files while a restore replaces them."""
SINGLY_SYNCED_MAX = 32
"""A tree with more entries takes one syncfs, which also waits for the writes of other programs."""


@contextmanager
def opened(path: str | Path, *, create: bool = False) -> Iterator[Path]:
    """Yield a name for the file at a path that stays valid if a part of the path is replaced.

    With `create`, missing parts become directories.

    Raises:
        OSError: ELOOP if a part inside a stack's own directory is a symbolic link.
    """
    with ExitStack() as descriptors:
        current = Path("/")
        for part in (*reversed(Path(path).parents), Path(path))[1:]:
            if create and not os.path.lexists(current / part.name):
                with suppress(FileExistsError):
                    mode = 0o700 if str(part) == PROJECTS_DIRECTORY else 0o755
                    write_tree(current / part.name, _own_directory(mode))
            flags = os.O_PATH | (os.O_NOFOLLOW if stack_of(str(part.parent)) else 0)
            descriptor = os.open(current / part.name, flags)
            descriptors.callback(os.close, descriptor)
            if stat.S_ISLNK(os.fstat(descriptor).st_mode):
                raise OSError(errno.ELOOP, f"{part} is a symbolic link")
            current = descriptor_path(descriptor)
        yield current


def close_projects(mapping: IdMapping) -> None:
    """Keep the host's users out of all project directories, whose modes are for their containers.

    As with Docker's volumes, only root gets through, and the group of a remapped root.
    """
    gid, directory = mapping.host_gid(0), Path(PROJECTS_DIRECTORY)
    with suppress(OSError):  # no stack has such a directory, or this daemon cannot have made it
        if gid:
            os.chown(directory, -1, gid)
        directory.chmod(0o710 if gid else 0o700)


def check_source(path: str, *, is_confined: bool) -> None:
    """Raise TaskRefused if a symbolic link leads a source out of its stack's own directory.

    Under pod security, the source must exist, and no link is allowed.
    """
    try:
        with opened(path):
            return
    except OSError as error:
        root = root_of(path)
        is_inside = Path(os.path.realpath(path)).is_relative_to(os.path.realpath(root))
        if error.errno == errno.ELOOP and (is_confined or not is_inside):
            remedy = f"replace the link by a directory; only {root} itself may be a link"
        elif is_confined:
            remedy = "restore the directory on the node, or mount one with another name"
        else:
            return  # the engine reports or creates a missing source
        raise TaskRefused(f"cannot mount {path}: {error.strerror}", remedy=remedy) from error


def path_state(path: str) -> PathState.ValueType:
    try:
        with opened(path) if stack_of(path) else nullcontext(Path(path)) as found:
            status = found.stat()
            if stat.S_ISDIR(status.st_mode):
                return PATH_STATE_EMPTY if _is_empty(str(found)) else PATH_STATE_PRESENT
    except FileNotFoundError, NotADirectoryError:
        # The target of a dangling link may be a share that is not mounted.
        is_dangling = not stack_of(path) and os.path.lexists(path)
        return PATH_STATE_UNKNOWN if is_dangling else PATH_STATE_MISSING
    except (OSError, ValueError) as error:
        # Nothing is created in place of a link, and its target is not revealed.
        is_link = stack_of(path) and getattr(error, "errno", 0) == errno.ELOOP
        return PATH_STATE_PRESENT if is_link else PATH_STATE_UNKNOWN
    is_empty_file = stat.S_ISREG(status.st_mode) and not status.st_size
    return PATH_STATE_EMPTY if is_empty_file else PATH_STATE_PRESENT


def _is_empty(directory: str) -> bool:
    """Return whether it has only a few directories and placeholders, all of them readable."""
    waiting = [directory]
    try:
        for current in waiting:
            with os.scandir(current) as entries:
                for entry in (one for one in entries if not one.name.startswith(UNFINISHED)):
                    if entry.is_dir(follow_symlinks=False) and len(waiting) <= ENTRIES_MAX:
                        waiting.append(entry.path)
                    elif entry.name not in PLACEHOLDERS:
                        return False
    except OSError:
        return False
    return True


def create_path(new: NewPath, mapping: IdMapping = UNMAPPED) -> None:
    """Create a path with its parents. An existing one is not changed. Raises OSError.

    The content is written under another name first, so that the path never has only a part of it.
    """
    check_tree(new.content)
    tree, name = new.content if new.content.entries else _own_directory(), Path(new.path).name
    prefix = f"{UNFINISHED}{zlib.crc32(os.fsencode(name)):08x}-"
    try:
        with opened(Path(new.path).parent, create=True) as parent:
            _create(parent / name, parent / (prefix + os.urandom(8).hex()), tree, mapping)
            for leftover in parent.glob(f"{prefix}*"):  # of an interrupted call
                remove(leftover)
    except OSError as error:
        raise OSError(error.errno, error.strerror, new.path) from error


def _create(path: Path, temporary: Path, tree: FileTree, mapping: IdMapping) -> None:
    if os.path.lexists(path):
        return
    try:
        write_tree(temporary, tree, mapping)
        temporary.rename(path)
    except OSError:
        remove(temporary)
        if not os.path.lexists(path):  # otherwise a concurrent call has created it
            raise
    sync_directory(path.parent)


def sync_directory(path: Path) -> None:
    descriptor = os.open(path, os.O_DIRECTORY)
    try:
        os.fsync(descriptor)
    finally:
        os.close(descriptor)


def remove(path: Path) -> None:
    shutil.rmtree(path, ignore_errors=True)
    with suppress(OSError):
        path.unlink()


def _own_directory(mode: int = 0o755) -> FileTree:
    root = FileTreeEntry(directory=True, mode=mode, uid=os.geteuid(), gid=os.getegid())
    return FileTree(entries=[root])


def write_tree(root: Path, tree: FileTree, mapping: IdMapping = UNMAPPED) -> None:
    """Write a checked tree at a path that does not exist. Owners are set only by root.

    All changes go through descriptors, so that no symbolic link can redirect them.
    """
    is_root, children = os.geteuid() == 0, defaultdict(list)
    is_small = len(tree.entries) <= SINGLY_SYNCED_MAX
    for entry in tree.entries[1:]:
        children[posixpath.dirname(entry.path)].append(entry)

    def write(path: Path, entry: FileTreeEntry) -> None:
        if entry.directory:
            path.mkdir(mode=0o700)
        flags = os.O_DIRECTORY if entry.directory else os.O_WRONLY | os.O_CREAT | os.O_EXCL
        descriptor = os.open(path, flags | os.O_NOFOLLOW, 0o600)
        try:
            if not entry.directory:
                with open(descriptor, "wb", closefd=False) as file:
                    file.write(entry.data)
            for child in children[entry.path]:
                write(descriptor_path(descriptor) / posixpath.basename(child.path), child)
            # Another user could not remove the entries of its own read-only directory.
            os.fchmod(descriptor, entry.mode | (0o700 if entry.directory and not is_root else 0))
            if is_root:
                os.fchown(descriptor, mapping.host_uid(entry.uid), mapping.host_gid(entry.gid))
            if is_small:
                os.fsync(descriptor)
            elif not entry.path:  # the root is finished last
                sync_file_system(descriptor)
        finally:
            os.close(descriptor)

    write(root, tree.entries[0])
