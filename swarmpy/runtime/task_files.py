"""Writes a task's configs and secrets to the node, for as long as the task is assigned.

A single file is written as is. A directory that is mounted as a whole has one symlink per file:

    app.conf -> ..data/app.conf        ..data -> ..1        ..1/app.conf

Replacing `..data` by a rename then updates all files atomically while the container runs. Source:
Kubernetes, pkg/volume/util/atomic_writer.go.

Files are stored on a tmpfs if the host has one; otherwise tasks with secrets are rejected. The
Docker runtime bind-mounts each file, and the process runtime links them into one directory tree.
"""

from __future__ import annotations

import functools
import hashlib
import os
import posixpath
import shutil
from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path

import psutil

from swarmpy.core.container.projected_files import ShownFile, shown_files
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.specs_pb2 import ContainerSpec

DATA = "..data"
MEMORY = frozenset({"tmpfs", "ramfs"})
SHARED_MEMORY = Path("/dev/shm")  # noqa: S108  the tmpfs of glibc's shm_open


@dataclass(frozen=True, slots=True)
class KeptFile:
    """A file or directory on the host that is exposed to a task."""

    target: str
    """The path that the task sees."""
    path: Path
    """The path on the host."""


def keep_files(spec: ContainerSpec, needs: Dependencies, root: Path) -> list[KeptFile]:
    """Write all configs and secrets of a container below `root`.

    `root` is created with mode 0700, so only root and the daemon's user can reach the files. Each
    file gets the mode of its reference, and also the owner if the daemon runs as root.

    Raises:
        TaskRefused: an object is missing, a target is outside `root`, or a secret would be
            written to disk.
    """
    files = shown_files(spec, needs.find, needs.values)
    if any(file.secret for file in files) and not is_memory(root):
        raise TaskRefused(
            f"secrets must be stored in memory, but {root} is on disk",
            remedy=f"mount a tmpfs at {SHARED_MEMORY} on this node",
        )
    alone = [_write_alone(root, file) for file in files if not file.directory]
    return [*alone, *_write_directories(root, files)]


def refresh_files(spec: ContainerSpec, needs: Dependencies, root: Path) -> None:
    """Atomically update each directory that has live files. Raises like `write_files`."""
    files = shown_files(spec, needs.find, needs.values)
    live = {file.directory for file in files if file.live}
    _write_directories(root, [file for file in files if file.directory in live])


def link_below(root: Path, files: Iterable[KeptFile]) -> None:
    """Create a symlink below `root` for each file that is stored elsewhere."""
    for file in files:
        shown = _below(root, file.target)
        if shown == file.path:
            continue
        shown.parent.mkdir(parents=True, exist_ok=True)
        shown.unlink(missing_ok=True)
        shown.symlink_to(file.path)


def memory_directory(node_id: str, fallback: Path) -> Path:
    """Return a directory on a tmpfs, or `fallback` if there is none.

    It is unique to the node, even if two swarms on the host use the same node id.
    """
    if is_memory(SHARED_MEMORY) and os.access(SHARED_MEMORY, os.W_OK):
        place = hashlib.sha256(os.fsencode(fallback.absolute())).hexdigest()[:8]
        return SHARED_MEMORY / f"swarmpy-{os.geteuid()}-{place}-{node_id}"
    return fallback


@functools.cache
def is_memory(path: Path) -> bool:
    """Return whether `path` is on a memory-backed file system."""
    mounts = {Path(one.mountpoint): one.fstype for one in psutil.disk_partitions(all=True)}
    place = next((one for one in (path, *path.parents) if one in mounts), None)
    return place is not None and mounts[place] in MEMORY


def forget_files(*trees: Path) -> None:
    for tree in trees:
        shutil.rmtree(tree, ignore_errors=True)


def _below(root: Path, target: str) -> Path:
    path = Path(os.path.normpath(root / target.lstrip("/")))
    if not path.is_relative_to(root) or path == root:
        raise TaskRefused(f"file target {target!r} is outside the task's directory")
    return path


def _write_alone(root: Path, file: ShownFile) -> KeptFile:
    path = _below(root, file.target)
    root.mkdir(parents=True, exist_ok=True, mode=0o700)
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    _write(path, file)
    return KeptFile(file.target, path)


def _write_directories(root: Path, files: Iterable[ShownFile]) -> list[KeptFile]:
    directories: dict[str, dict[str, ShownFile]] = {}
    for file in files:
        if file.directory:
            name = posixpath.relpath(file.target, file.directory)
            directories.setdefault(file.directory, {})[name] = file
    kept = []
    for target, wanted in directories.items():
        path = _below(root, target)
        root.mkdir(parents=True, exist_ok=True, mode=0o700)
        path.mkdir(parents=True, exist_ok=True, mode=0o755)
        if not _is_there(path, wanted):
            _swap(path, wanted)
        kept.append(KeptFile(target, path))
    return kept


def _is_there(path: Path, wanted: Mapping[str, ShownFile]) -> bool:
    """Return whether a directory already contains exactly these files."""
    data = path / DATA
    if not data.exists() or {one.name for one in data.iterdir()} != set(wanted):
        return False
    return all(
        (data / name).read_bytes() == file.data and (path / name).is_symlink()
        for name, file in wanted.items()
    )


def _swap(path: Path, wanted: Mapping[str, ShownFile]) -> None:
    """Replace a directory's files atomically: readers see all old or all new files."""
    data = path / DATA
    before = data.readlink() if data.is_symlink() else None
    number = 1 + max((int(one.name[2:]) for one in path.glob("..[0-9]*")), default=0)
    made = path / f"..{number}"
    made.mkdir(mode=0o755)
    made.chmod(0o755)
    for name, file in wanted.items():
        _write(made / name, file)
    link = path / "..new"
    link.unlink(missing_ok=True)
    link.symlink_to(made.name)
    link.rename(data)
    for name in wanted:
        if not (path / name).is_symlink():
            (path / name).symlink_to(f"{DATA}/{name}")
    for shown in path.iterdir():
        if shown.is_symlink() and shown.name != DATA and shown.name not in wanted:
            shown.unlink()
    if before is not None:
        shutil.rmtree(path / before, ignore_errors=True)


def _write(path: Path, file: ShownFile) -> None:
    path.unlink(missing_ok=True)
    path.touch(mode=0o600)
    path.write_bytes(file.data)
    if os.geteuid() == 0:
        os.chown(path, file.uid, file.gid)
    path.chmod(file.mode)
