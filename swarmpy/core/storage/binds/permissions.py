"""Decides the modes and owners of the project files that are mounted read-only.

Git records only whether a file is executable. Its other bits and its owner depend on who made the
checkout, so they must not restart a service.
"""

import stat
from typing import Final

from swarmpy.pb.binds_pb2 import FileTree, FileTreeEntry

SHARED_WRITE_BITS: Final = stat.S_IWGRP | stat.S_IWOTH
"""No task can use them on a read-only mount, and MySQL ignores a world-writable configuration."""
_READ_AND_EXECUTE: Final = stat.S_IROTH | stat.S_IXOTH


def remove_shared_write_bits(tree: FileTree) -> None:
    for entry in tree.entries:
        entry.mode &= ~SHARED_WRITE_BITS


def are_equivalent(tree: FileTree, other: FileTree) -> bool:
    """Return whether every user of a container can read and execute the same in both trees."""
    if len(tree.entries) != len(other.entries):
        return False
    others = {entry.path: entry for entry in other.entries}
    return all(x.path in others and _is_equivalent(x, others[x.path]) for x in tree.entries)


def _is_equivalent(entry: FileTreeEntry, other: FileTreeEntry) -> bool:
    if entry.directory != other.directory or entry.data != other.data:
        return False
    if entry.mode & ~SHARED_WRITE_BITS != other.mode & ~SHARED_WRITE_BITS:
        return False
    return _is_public(entry.mode) or (entry.uid, entry.gid) == (other.uid, other.gid)


def _is_public(mode: int) -> bool:
    """Return whether the owner, the group and others may all read and execute alike."""
    return len({(mode >> shift) & _READ_AND_EXECUTE for shift in (6, 3, 0)}) == 1
