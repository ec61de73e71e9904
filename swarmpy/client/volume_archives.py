"""The SDK's types for the archives and backups of volumes."""

import os
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from swarmpy.pb.backup_files_pb2 import VolumeFile
from swarmpy.pb.backups_pb2 import VolumeSnapshot

type File = str | os.PathLike[str] | BinaryIO


@dataclass(frozen=True, slots=True)
class ArchiveProgress:
    archive_bytes: int
    """Transferred so far."""
    stopping: tuple[str, ...] = ()
    """The names of the tasks that are being stopped, if that is the current step."""


@dataclass(frozen=True, slots=True)
class BackupListing:
    snapshot: VolumeSnapshot
    files: list[VolumeFile]


@dataclass(frozen=True, slots=True)
class BackupDownload:
    snapshot: VolumeSnapshot
    path: Path | None = None
    """What was created; None if the data went to an open file."""
    left_out: tuple[bytes, ...] = ()
    """The symbolic links that lead outside a downloaded directory; on Windows, all links."""


type OnProgress = Callable[[ArchiveProgress], None]
