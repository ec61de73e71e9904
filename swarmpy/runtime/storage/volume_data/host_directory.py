"""Finds a host path to copy, and prepares its replacement. Functions block, and raise OSError."""

import os
import stat
import zlib
from pathlib import Path

from swarmpy.core.model.binds import PROJECTS_DIRECTORY, is_below, stack_of
from swarmpy.errors import WrongState
from swarmpy.pb.objects_pb2 import HostPath
from swarmpy.runtime.storage.host_paths import UNFINISHED, opened, remove
from swarmpy.runtime.storage.survey import MOUNTS, mount_points


def location(path: str) -> Path:
    """Resolve a path as the engine does, except inside a stack's own directory."""
    return Path(path) if stack_of(str(Path(path).parent)) else Path(path).resolve()


def find(path: str) -> Path | None:
    """Return None if nothing is at the path. Raises WrongState for a link or a special file."""
    directory = location(path)
    try:
        with opened(directory.parent) as parent:
            mode = (parent / directory.name).lstat().st_mode
    except FileNotFoundError:
        return None
    if not (stat.S_ISDIR(mode) or stat.S_ISREG(mode)):
        raise WrongState(
            f"cannot copy {path}: it is a symbolic link or a special file",
            remedy="mount a directory, or mark the mount as disposable in x-swarmpy.data",
        )
    return directory


def is_own_disk(path: str) -> bool:
    """Return whether a path is a directory that is a mount point, with no other one below it."""
    real = location(path).resolve()
    inside = {point for point in _mount_points() if point.is_relative_to(real)}
    return inside == {real} and real.is_dir() and not os.path.lexists(real / ".git")


def _mount_points() -> list[Path]:
    return [Path(point or "/") for point, _ in mount_points(os.fsdecode(MOUNTS.read_bytes()))]


def staging_parent(row: HostPath) -> Path:
    """Return a directory from which a copy can be renamed to the path, whose parents it creates.

    Raises:
        WrongState: replacing the directory would affect more than its own data.
    """
    directory, projects = location(row.path), Path(PROJECTS_DIRECTORY).resolve()
    real = directory.resolve()
    points = _mount_points()
    # A task that sees the copy could redirect the download with a link. None sees `projects`.
    is_hidden = stack_of(row.path) and all(
        real.is_relative_to(point) == projects.is_relative_to(point) for point in points
    )
    obstacles = {
        "it is a Git checkout": not stack_of(row.path) and os.path.lexists(real / ".git"),
        "it is or contains a mount point": any(point.is_relative_to(real) for point in points),
        "a service mounts a directory above it": not is_hidden
        and any(is_below(row.path, user.source) for user in row.users),
    }
    for reason in (reason for reason, holds in obstacles.items() if holds):
        raise WrongState(
            f"cannot replace {row.path}: {reason}",
            remedy=f"run swarmpy volume restore {row.path} --into VOLUME, and copy the files that "
            "you need from there; restore other data with one volume restore each",
        )
    with opened(directory.parent, create=True):
        return projects if is_hidden else real.parent


def remove_copy(row: HostPath) -> None:
    """Remove what a move has left in a stack's own directory. No part of it stays at the path."""
    path = Path(row.path)
    if row.movable and stack_of(row.path) and not path.is_symlink():
        obsolete = staging_parent(row) / f"{UNFINISHED}{zlib.crc32(bytes(path)):08x}.old"
        remove(obsolete)
        with opened(path.parent) as parent:
            (parent / path.name).rename(obsolete)
        remove(obsolete)
