"""Decides whether a host path that tasks write to may be the empty mount point of a missing disk.

A node remembers where each such path was when a task last started on it. Device numbers change
between boots, and a marker would be a file in a user's directory, so neither is used.
"""

import shlex
from dataclasses import dataclass
from pathlib import PurePosixPath

from swarmpy.core.model.template_text import is_template
from swarmpy.core.model.volumes import VolumeLookup
from swarmpy.core.storage.model import data_of
from swarmpy.pb.specs_pb2 import TaskSpec

MEMORY_FILE_SYSTEMS = frozenset({"tmpfs", "ramfs"})


@dataclass(frozen=True, slots=True)
class SourceState:
    """What a host path is. Its fields are a stored format."""

    is_mount_point: bool
    has_files: bool
    mount_point: str
    """That of the file system which has the path, or would have it."""
    file_system_type: str
    born_ns: int
    """When the root of that mount was created; 0 if that is unknown."""
    is_half_restored: bool = False

    @property
    def disk(self) -> tuple[str, str, int]:
        """What tells one mounted file system from another."""
        return self.mount_point, self.file_system_type, self.born_ns


def written_sources(spec: TaskSpec, find: VolumeLookup) -> list[str]:
    """Return the host paths in which a task keeps data, also those that its volumes bind."""
    paths = {data.path for data in data_of(spec, find) if data.is_written}
    return sorted(path for path in paths if path and not is_template(path))


def source_change(
    recorded: SourceState, current: SourceState, former: SourceState | None = None
) -> str:
    """Return why a path may not have the data that it had, or "".

    `former` is the record from before the path came to the disk of `recorded`.
    """
    if recorded.is_mount_point and not current.is_mount_point:
        return "is no longer a mount point"
    if current.is_half_restored and not recorded.is_half_restored:
        return "has only a part of its files, because a restore was interrupted; repeat that"
    if not recorded.has_files:
        return ""
    if former is not None and current.disk == former.disk:
        return (
            f"is on the disk at {current.mount_point} again, which lacks the files that were "
            f"written to the disk at {recorded.mount_point} in the meantime"
        )
    return "" if current.has_files else _missing_files(recorded, current)


def _missing_files(recorded: SourceState, current: SourceState) -> str:
    """Return why a path that had files is empty, or "" if a task may have emptied it."""
    if recorded.mount_point != current.mount_point:
        return f"had files on the disk at {recorded.mount_point}, and has none without it"
    if recorded.file_system_type == current.file_system_type:
        is_in_memory = current.file_system_type in MEMORY_FILE_SYSTEMS
        if is_in_memory or recorded.born_ns == current.born_ns:
            return ""
    return f"had files, and has none on the disk that is now at {current.mount_point}"


def is_disk_missing(recorded: SourceState, current: SourceState) -> bool:
    """Return whether nothing is mounted where the recorded disk was, not even a new disk."""
    if current.file_system_type == "autofs":
        return True  # it stands in for a disk that is yet to be mounted
    return PurePosixPath(current.mount_point) in PurePosixPath(recorded.mount_point).parents


def source_remedy(path: str, node: str) -> str:
    accept = shlex.join(["swarmpy", "volume", "reattach", path, node])
    return (
        f"mount its disks as before; or, to continue without the files it last had, run: {accept}"
    )
