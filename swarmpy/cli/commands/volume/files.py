"""`swarmpy volume files`: lists and downloads the files of a backup."""

import os
import stat
from dataclasses import replace
from typing import Annotated, Any

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.volume.archive import VolumeArgument, download_target, terminable
from swarmpy.cli.commands.volume.snapshot_restore import AtOption, SnapshotOption, parse_at
from swarmpy.cli.commands.volume.snapshots import RepositoryOption
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.output import render, time
from swarmpy.cli.output.table import Columns, format_size
from swarmpy.client.volume_archives import BackupDownload
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.storage.backups.files import shown_path
from swarmpy.core.storage.backups.snapshots import SHORT_ID_LENGTH
from swarmpy.errors import InvalidInput
from swarmpy.pb.backup_files_pb2 import (
    VOLUME_FILE_TYPE_DIRECTORY,
    VOLUME_FILE_TYPE_FILE,
    VOLUME_FILE_TYPE_LINK,
    VolumeFile,
)
from swarmpy.pb.backups_pb2 import VolumeSnapshot

NAMED_LEFT_OUT = 10
_TYPES = {
    VOLUME_FILE_TYPE_FILE: "file",
    VOLUME_FILE_TYPE_DIRECTORY: "directory",
    VOLUME_FILE_TYPE_LINK: "link",
}
_COLUMNS: Columns[VolumeFile] = {
    "TYPE": lambda row: _TYPES.get(row.type, "special"),
    "MODE": lambda row: stat.filemode(row.mode)[1:],
    "SIZE": lambda row: format_size(row.size_bytes) if row.type == VOLUME_FILE_TYPE_FILE else "",
    "MODIFIED": lambda row: time.format_timestamp(row.modified_at_ms),
    "PATH": lambda row: shown_path(row.path),
}


@with_flags
def files(  # noqa: PLR0913
    volume: VolumeArgument,
    path: Annotated[
        str,
        typer.Argument(
            metavar="[PATH]",
            help="A file or directory, from the volume's root.",
            show_default=False,
        ),
    ] = "",
    *,
    destination: Annotated[
        str | None,
        typer.Option(
            "--output",
            metavar="DEST",
            help="Download PATH under this new name, or into this directory. With -, write the "
            "file, or a tar archive of the directory, to stdout.",
        ),
    ] = None,
    at: AtOption = "",
    snapshot: SnapshotOption = "",
    repository: RepositoryOption = "",
    flags: ListFlags,
) -> None:
    """List the files of a volume's backup, or download a file or directory from it.

    The backup is chosen as by swarmpy volume restore: the newest one, unless you give --at or
    --snapshot. The volume is not changed, and no local file is replaced.
    """
    source, not_after_ms = os.fsencode(path), parse_at(at)
    if destination is None:
        with SyncClient.connect() as client:
            listing = client.backup_files(
                volume,
                source,
                repository=repository,
                snapshot_id=snapshot,
                not_after_ms=not_after_ms,
            )
        render.note(_describe(listing.snapshot))
        whole_paths = replace(flags, no_trunc=True)
        render.listing(listing.files, _COLUMNS, _COLUMNS["PATH"], whole_paths, _plain)
        return
    if flags != ListFlags():
        raise InvalidInput(
            "--format, --quiet and --filter cannot be combined with --output",
            remedy="omit them: they apply only to a listing",
        )
    target = download_target(destination)
    with terminable(), SyncClient.connect() as client:
        download = client.download_backup_file(
            volume,
            source,
            target,
            repository=repository,
            snapshot_id=snapshot,
            not_after_ms=not_after_ms,
        )
    _report(download)


def _plain(row: VolumeFile) -> dict[str, Any]:
    return {
        "path": row.path.decode(errors="backslashreplace"),
        "type": _COLUMNS["TYPE"](row),
        "size_bytes": row.size_bytes,
        "mode": row.mode,
        "modified_at_ms": row.modified_at_ms,
    }


def _describe(snapshot: VolumeSnapshot) -> str:
    return (
        f"snapshot {snapshot.id[:SHORT_ID_LENGTH]} of {format_utc_time(snapshot.at_ms)} "
        f"in {snapshot.repository}"
    )


def _report(download: BackupDownload) -> None:
    if left_out := download.left_out:
        names = ", ".join(map(shown_path, left_out[:NAMED_LEFT_OUT]))
        if len(left_out) > NAMED_LEFT_OUT:
            names += f" and {len(left_out) - NAMED_LEFT_OUT} more"
        render.warn(
            "these links were left out, because they lead outside the directory or this system "
            f"cannot create them: {names}; to get them, download a tar archive with --output -"
        )
    render.note(f"✔ wrote {download.path or 'to stdout'} from {_describe(download.snapshot)}")
