"""Asks Git which files of a project directory it tracks, and which it ignores."""

import os
import subprocess
from collections.abc import Collection, Mapping, Sequence
from pathlib import Path, PurePosixPath
from typing import Final

from swarmpy.manifest.checkout import CHECKOUT
from swarmpy.manifest.text_file import system_path
from swarmpy.pb.binds_pb2 import (
    FILE_KIND_IGNORED,
    FILE_KIND_TRACKED_BINARY,
    FILE_KIND_TRACKED_TEXT,
    FILE_KIND_UNCOMMITTED,
    FILE_KIND_UNTRACKED,
    FileKind,
    FileTree,
    FileTreeEntry,
)

TIMEOUT_S: Final = 30
_LIST_FILES: Final = ("git", "-c", "core.fsmonitor=", "ls-files", "-z")
"""That setting would run a program."""
_HOOK_VARIABLES: Final = frozenset({"GIT_DIR", "GIT_INDEX_FILE", "GIT_WORK_TREE"})
"""Git sets these for a hook. Their values are wrong in any other directory."""


def file_kinds(directory: Path, tree: FileTree) -> dict[str, FileKind.ValueType]:
    """Return `FileTree.kinds` for the tree that was read from a directory; none if Git fails."""
    entries = tree.entries[1:]
    if not entries:
        return {}
    if CHECKOUT.get() is not None:
        is_tracked = {entry.path: True for entry in entries}
    elif _repository_root(directory):
        try:
            is_tracked = _list_files(directory, "", {x.path for x in entries if x.directory})
        except OSError, subprocess.SubprocessError:
            return {}
    else:
        return {entry.path: FILE_KIND_UNTRACKED for entry in entries}
    return _classify(entries, is_tracked)


def _classify(
    entries: Sequence[FileTreeEntry], is_tracked: Mapping[str, bool]
) -> dict[str, FileKind.ValueType]:
    kinds = {entry.path: FILE_KIND_IGNORED for entry in entries}
    for entry in entries:
        if entry.directory or entry.path not in is_tracked:
            continue
        if not is_tracked[entry.path]:
            kind = FILE_KIND_UNCOMMITTED
        elif b"\0" in entry.data:
            kind = FILE_KIND_TRACKED_BINARY
        else:
            kind = FILE_KIND_TRACKED_TEXT
        kinds[entry.path] = kind
        for parent in map(str, PurePosixPath(entry.path).parents[:-1]):
            if kinds[parent] != FILE_KIND_TRACKED_TEXT:
                kinds[parent] = kind
    return kinds


def tracked_files(directory: Path) -> set[Path] | None:
    """Return the files of the repository of a project's real directory; none if Git fails.

    The result is None for a project without Git. A repository above the project that tracks nothing
    in it, such as one for a home directory, is not the project's.
    """
    root = _repository_root(directory)
    if root is None:
        return None
    try:
        output = _ls_files(root, "--recurse-submodules")
    except OSError, subprocess.SubprocessError:
        return set()
    files = {root / system_path(name) for name in output}
    if root == directory or any(file.is_relative_to(directory) for file in files):
        return files
    return None


def _repository_root(directory: Path) -> Path | None:
    real = Path(os.path.realpath(directory))
    return next((one for one in (real, *real.parents) if os.path.lexists(one / ".git")), None)


def _ls_files(directory: Path, *options: str) -> list[str]:
    done = subprocess.run(
        (*_LIST_FILES, *options),
        cwd=directory,
        env={name: value for name, value in os.environ.items() if name not in _HOOK_VARIABLES},
        stdin=subprocess.DEVNULL,
        capture_output=True,
        timeout=TIMEOUT_S,
        check=True,
    )
    return list(filter(None, done.stdout.decode(errors="replace").split("\0")))


def _list_files(root: Path, prefix: str, directories: Collection[str]) -> dict[str, bool]:
    """Return whether Git tracks each file below `prefix`. Ignored files are omitted."""
    options = ("-t", "--cached", "--others", "--exclude-standard")
    is_tracked: dict[str, bool] = {}
    for line in _ls_files(root / system_path(prefix), *options):
        tag, _, name = line.partition(" ")
        path = prefix + name.removesuffix("/")
        if path in directories:  # a submodule, another repository, or a link to a directory
            is_tracked |= _list_files(root, f"{path}/", directories)
        else:
            is_tracked[path] = tag != "?"
    return is_tracked
