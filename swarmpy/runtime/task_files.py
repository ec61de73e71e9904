"""Writes a task's configs and secrets to the node, for as long as the task is assigned.

A single file is written as is. A directory that is mounted as a whole has one symlink per file:

    app.conf -> ..data/app.conf        ..data -> ..1        ..1/app.conf

Replacing `..data` by a rename then updates all files atomically while the container runs. Source:
Kubernetes, pkg/volume/util/atomic_writer.go.

Files are stored on a tmpfs if the host has one; otherwise tasks with secrets are rejected. The
Docker runtime bind-mounts each file, and the process runtime links them into one directory tree.
"""

import functools
import hashlib
import os
import posixpath
import shutil
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

import psutil

from swarmpy.core.container.projected_files import (
    ProjectedFile,
    projected_directories,
    projected_files,
    updatable_files,
)
from swarmpy.errors import TaskRefused
from swarmpy.interfaces import Dependencies
from swarmpy.pb.binds_pb2 import FileTree
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.runtime.id_mapping import UNMAPPED, IdMapping
from swarmpy.runtime.storage.host_paths import write_tree

DATA = "..data"
PROJECT = "..project"
"""Holds the project directories. They contain no links, and no other file is written in them."""
MEMORY_FILE_SYSTEMS = frozenset({"tmpfs", "ramfs"})
SHARED_MEMORY = Path("/dev/shm")  # noqa: S108  the tmpfs of glibc's shm_open


@dataclass(frozen=True, slots=True)
class HostFile:
    """A file or directory on the host that is exposed to a task."""

    target: str
    """The path that the task sees."""
    path: Path
    """The path on the host."""


def write_files(
    spec: ContainerSpec, dependencies: Dependencies, root: Path, mapping: IdMapping = UNMAPPED
) -> list[HostFile]:
    """Write all configs and secrets of a container below `root`.

    `root` is created with mode 0700, so only root and the daemon's user can reach the files. Each
    file gets the mode of its reference, and also the owner if the daemon runs as root.

    Raises:
        TaskRefused: an object is missing, a target is outside `root`, or a secret would be
            written to disk.
    """
    files = _host_files(spec, dependencies, mapping)
    trees = projected_directories(spec, dependencies.find)
    if (trees or any(file.secret for file in files)) and not is_memory(root):
        raise TaskRefused(
            f"secrets must be stored in memory, but {root} is on disk",
            remedy=f"mount a tmpfs at {SHARED_MEMORY} on this node",
        )
    single = [_write_single(root, file) for file in files if not file.directory]
    unpacked = [_write_tree(root, index, *tree, mapping) for index, tree in enumerate(trees)]
    return [*unpacked, *single, *_write_directories(root, files)]


def refresh_files(
    spec: ContainerSpec, dependencies: Dependencies, root: Path, mapping: IdMapping = UNMAPPED
) -> None:
    """Atomically update each directory that has live files. Raises like `write_files`."""
    files = _host_files(updatable_files(spec, dependencies.find), dependencies, mapping)
    live = {file.directory for file in files if file.live}
    _write_directories(root, [file for file in files if file.directory in live])


def execution_warnings(root: Path) -> list[str]:
    """Return a warning if files below `root` are executable, but their file system forbids that."""
    if not (root.is_dir() and os.statvfs(root).f_flag & os.ST_NOEXEC):
        return []
    if not any(path.is_file() and path.stat().st_mode & 0o111 for path in root.rglob("*")):
        return []
    return [
        f"its project files, configs and secrets cannot be executed, because {SHARED_MEMORY} is "
        "mounted with noexec on this node; run scripts through their interpreter: sh FILE"
    ]


def link_below(root: Path, files: Iterable[HostFile]) -> None:
    """Create a symlink below `root` for each file that is stored elsewhere."""
    for file in files:
        link_path = _below(root, file.target)
        if link_path == file.path:
            continue
        link_path.parent.mkdir(parents=True, exist_ok=True)
        link_path.unlink(missing_ok=True)
        link_path.symlink_to(file.path)


def memory_directory(node_id: str, fallback: Path) -> Path:
    """Return a directory on a tmpfs, or `fallback` if there is none.

    It is unique to the node, even if two swarms on the host use the same node id.
    """
    if is_memory(SHARED_MEMORY) and os.access(SHARED_MEMORY, os.W_OK):
        digest = hashlib.sha256(os.fsencode(fallback.absolute())).hexdigest()[:8]
        return SHARED_MEMORY / f"swarmpy-{os.geteuid()}-{digest}-{node_id}"
    return fallback


@functools.lru_cache(maxsize=64)  # each container has its own path
def is_memory(path: Path) -> bool:
    """Return whether `path` is on a memory-backed file system."""
    mounts = {Path(entry.mountpoint): entry.fstype for entry in psutil.disk_partitions(all=True)}
    mount_point = next((entry for entry in (path, *path.parents) if entry in mounts), None)
    return mount_point is not None and mounts[mount_point] in MEMORY_FILE_SYSTEMS


def remove_trees(*trees: Path) -> None:
    for tree in trees:
        shutil.rmtree(tree, ignore_errors=True)


def _host_files(
    spec: ContainerSpec, dependencies: Dependencies, mapping: IdMapping
) -> list[ProjectedFile]:
    return [
        replace(file, uid=mapping.host_uid(file.uid), gid=mapping.host_gid(file.gid))
        for file in projected_files(spec, dependencies.find, dependencies.values)
    ]


def _below(root: Path, target: str) -> Path:
    path = Path(os.path.normpath(root / target.lstrip("/")))
    if not path.is_relative_to(root) or path == root or path.is_relative_to(root / PROJECT):
        raise TaskRefused(f"file target {target!r} is outside the task's directory")
    return path


def _write_tree(
    root: Path, index: int, target: str, tree: FileTree, mapping: IdMapping
) -> HostFile:
    """Write a project directory, unless an earlier call has: a container may have mounted it."""
    path = root / PROJECT / str(index)
    if not path.exists():
        root.mkdir(parents=True, exist_ok=True, mode=0o700)
        path.parent.mkdir(exist_ok=True, mode=0o700)
        partial = path.with_suffix(".partial")
        remove_trees(partial)
        write_tree(partial, tree, mapping)
        partial.rename(path)
    return HostFile(target, path)


def _write_single(root: Path, file: ProjectedFile) -> HostFile:
    path = _below(root, file.target)
    root.mkdir(parents=True, exist_ok=True, mode=0o700)
    path.parent.mkdir(parents=True, exist_ok=True, mode=0o700)
    _write(path, file)
    return HostFile(file.target, path)


def _write_directories(root: Path, files: Iterable[ProjectedFile]) -> list[HostFile]:
    directories: dict[str, dict[str, ProjectedFile]] = {}
    for file in files:
        if file.directory:
            wanted = directories.setdefault(file.directory, {})
            if file.target != file.directory:
                wanted[posixpath.relpath(file.target, file.directory)] = file
    written = []
    for target, wanted in directories.items():
        path = _below(root, target)
        root.mkdir(parents=True, exist_ok=True, mode=0o700)
        path.mkdir(parents=True, exist_ok=True, mode=0o755)
        if not _is_current(path, wanted):
            _swap(path, wanted)
        written.append(HostFile(target, path))
    return written


def _is_current(path: Path, wanted: Mapping[str, ProjectedFile]) -> bool:
    """Return whether a directory already contains exactly these files."""
    data = path / DATA
    if not data.exists() or {entry.name for entry in data.iterdir()} != set(wanted):
        return False
    return all(
        (data / name).read_bytes() == file.data and (path / name).is_symlink()
        for name, file in wanted.items()
    )


def _swap(path: Path, wanted: Mapping[str, ProjectedFile]) -> None:
    """Replace a directory's files atomically: readers see all old or all new files."""
    data = path / DATA
    before = data.readlink() if data.is_symlink() else None
    number = 1 + max((int(entry.name[2:]) for entry in path.glob("..[0-9]*")), default=0)
    version_dir = path / f"..{number}"
    version_dir.mkdir(mode=0o755)
    version_dir.chmod(0o755)
    for name, file in wanted.items():
        _write(version_dir / name, file)
    link = path / "..new"
    link.unlink(missing_ok=True)
    link.symlink_to(version_dir.name)
    link.rename(data)
    for name in wanted:
        if not (path / name).is_symlink():
            (path / name).symlink_to(f"{DATA}/{name}")
    for link_path in path.iterdir():
        if link_path.is_symlink() and link_path.name != DATA and link_path.name not in wanted:
            link_path.unlink()
    if before is not None:
        shutil.rmtree(path / before, ignore_errors=True)


def _write(path: Path, file: ProjectedFile) -> None:
    path.unlink(missing_ok=True)
    path.touch(mode=0o600)
    path.write_bytes(file.data)
    if os.geteuid() == 0:
        os.chown(path, file.uid, file.gid)
    path.chmod(file.mode)
