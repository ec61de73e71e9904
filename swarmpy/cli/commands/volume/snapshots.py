"""`swarmpy volume snapshots`, and the backup of a volume to a repository."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.output import render, time
from swarmpy.cli.output.progress import explain_cancelled_backup
from swarmpy.cli.output.table import Columns, format_size
from swarmpy.core.storage.backups.snapshots import SHORT_ID_LENGTH
from swarmpy.pb.backups_pb2 import (
    BACKUP_PHASE_COPYING,
    BACKUP_PHASE_UPLOADING,
    BackupProgress,
    ListVolumeSnapshotsResponse,
    VolumeSnapshot,
)

RepositoryOption = Annotated[
    str,
    typer.Option(metavar="NAME", help="Default: the one that the volume uses.", show_default=False),
]
_PHASES = {BACKUP_PHASE_COPYING: "updating the local copy", BACKUP_PHASE_UPLOADING: "uploading"}


def back_up_to_repository(volume: str, repository: str) -> None:
    def report(progress: BackupProgress) -> None:
        if progress.phase in _PHASES:
            render.note(_PHASES[progress.phase])

    listing = f"swarmpy volume snapshots {volume}"
    with SyncClient.connect() as client, explain_cancelled_backup("snapshot", listing):
        result = client.snapshot_volume(volume, repository, on_progress=report)
    snapshot = result.snapshot
    totals = f"{format_size(result.data_bytes)}, {format_size(result.added_bytes)} added"
    if result.paused_s:
        totals += f", paused for {result.paused_s:.2f} s"
    render.echo(
        f"✔ backed up volume {volume} on {snapshot.hostname} to {snapshot.repository} as snapshot "
        f"{snapshot.id[:SHORT_ID_LENGTH]} ({totals})"
    )


@with_flags
def snapshots(
    volume: Annotated[str, typer.Argument(metavar="VOLUME")],
    flags: ListFlags,
    repository: RepositoryOption = "",
) -> None:
    """List a volume's backups in a repository, oldest first.

    The list includes earlier volumes with the same name and namespace, also of other swarms.
    """
    with SyncClient.connect() as client:
        listed = client.volume_snapshots(volume, repository)
    columns: Columns[VolumeSnapshot] = {
        "SNAPSHOT": lambda row: row.id[:SHORT_ID_LENGTH],
        "TIME": lambda row: time.format_timestamp(row.at_ms),
        "AGE": lambda row: time.age(row.at_ms),
        "HOST": lambda row: row.hostname,
        "NOTES": lambda row: _notes(row, listed),
    }
    render.listing(listed.snapshots, columns, lambda row: row.id, flags)


def _notes(row: VolumeSnapshot, listed: ListVolumeSnapshotsResponse) -> str:
    is_own_swarm = row.swarm_id == listed.swarm_id
    notes = {
        "manual": row.is_manual,
        "command output": row.is_output,
        "empty": row.is_empty,
        "earlier volume": is_own_swarm and row.volume_id != listed.volume_id,
        "other swarm": not is_own_swarm,
    }
    return ", ".join(note for note, applies in notes.items() if applies)
