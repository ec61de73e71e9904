"""File trees: the form in which a project's files and directories travel to the nodes."""

import hashlib
import posixpath
from collections.abc import Iterable
from itertools import accumulate
from typing import Final

from google.protobuf.message import DecodeError

from swarmpy.core.validation.files import PROJECT_FILE_MAX_BYTES
from swarmpy.errors import InvalidInput
from swarmpy.pb.binds_pb2 import FileTree, FileTreeEntry

TREE_MAX_BYTES: Final = PROJECT_FILE_MAX_BYTES
ENTRIES_MAX: Final = 5000
DEPTH_MAX: Final = 64
PATH_MAX_BYTES: Final = 2048
ID_MAX: Final = (1 << 32) - 2
DISK_WAIT_S: Final = 300.0
"""How long a deployment waits for a connected node that is writing or comparing trees."""
PLACEHOLDERS: Final = frozenset({".gitkeep", ".keep", ".gitignore", ".DS_Store"})
"""A directory with only such files counts as empty."""


def is_directory(tree: FileTree) -> bool:
    return bool(tree.entries) and tree.entries[0].directory


def has_content(tree: FileTree) -> bool:
    """Return False for an empty file, and for a directory that has no files but placeholders."""
    if not is_directory(tree):
        return any(entry.data for entry in tree.entries)
    files = (entry for entry in tree.entries if not entry.directory)
    return any(posixpath.basename(entry.path) not in PLACEHOLDERS for entry in files)


def files_digest(entries: Iterable[FileTreeEntry]) -> str:
    """Identify the files of a seed, whatever their owners and modes in a checkout.

    The result is stored. It is the hash of the `repr` of a list of (path, data), fed in pieces.
    """
    digest, separator = hashlib.sha256(b"["), ""
    for entry in entries:
        if not entry.directory:
            digest.update(f"{separator}{(entry.path, entry.data)!r}".encode())
            separator = ", "
    digest.update(b"]")
    return digest.hexdigest()[:16]


def with_directories(tree: FileTree, paths: Iterable[str]) -> FileTree:
    """Return a copy of a directory in which these relative paths exist, unless a file is above."""
    copy, kinds = FileTree(entries=tree.entries), {one.path: one.directory for one in tree.entries}
    for path in paths:
        for name in accumulate(path.split("/"), posixpath.join):
            if name not in kinds and kinds.get(posixpath.dirname(name)):
                kinds[name] = True
                copy.entries.add(path=name, directory=True, mode=0o755)
    return copy


def check_tree(tree: FileTree) -> None:
    """Raise InvalidInput unless writing the entries in order stays inside the tree's root."""
    if len(tree.entries) > ENTRIES_MAX + 1:
        raise InvalidInput(f"file tree has more than {ENTRIES_MAX} entries")
    is_parent: dict[str, bool] = {}
    for entry in tree.entries:
        parts = entry.path.split("/")
        if is_parent:
            is_plain = {"", ".", ".."}.isdisjoint(parts) and "\0" not in entry.path
            is_plain &= (
                len(parts[-1].encode()) <= 255 and len(entry.path.encode()) <= PATH_MAX_BYTES
            )
            is_valid = is_plain and is_parent.get("/".join(parts[:-1]), False)
        else:
            is_valid = not entry.path
        if not is_valid or entry.path in is_parent or len(parts) > DEPTH_MAX:
            raise InvalidInput(f"file tree has the invalid path {entry.path!r}")
        if entry.mode > 0o777 or max(entry.uid, entry.gid) > ID_MAX:
            raise InvalidInput(f"file tree has an invalid mode or owner for {entry.path!r}")
        is_parent[entry.path] = entry.directory


def parse_directory(data: bytes) -> FileTree:
    """Return the directory that a secret holds. Raises InvalidInput."""
    try:
        tree = FileTree.FromString(data)
    except DecodeError:
        raise InvalidInput("file tree cannot be decoded") from None
    check_tree(tree)
    if not is_directory(tree):
        raise InvalidInput("file tree is not a directory")
    return tree
