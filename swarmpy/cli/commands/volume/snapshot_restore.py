"""Restores of volumes from repositories, for `swarmpy volume restore` and `swarmpy restore`."""

from dataclasses import dataclass
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.guard import Guard
from swarmpy.cli.output import render, time
from swarmpy.cli.output.volumes import warning_about_holders
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.volumes import is_held
from swarmpy.core.storage.backups.snapshots import SHORT_ID_LENGTH
from swarmpy.pb.objects_pb2 import Volume

AtOption = Annotated[
    str,
    typer.Option(
        metavar="TIME",
        help="Use the newest snapshot up to this time, such as 2026-12-01T22:00Z, or 2h for two "
        "hours ago.",
        show_default=False,
    ),
]
SnapshotOption = Annotated[
    str, typer.Option(metavar="ID", help="Use this snapshot.", show_default=False)
]


@dataclass(frozen=True, slots=True)
class RestoreFlags:
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Replace all data of a volume that is not empty.")
    ] = False
    node: Annotated[
        str,
        typer.Option(
            help="The node to write, if the volume exists on several or on none.",
            show_default=False,
        ),
    ] = ""
    repository: Annotated[
        str,
        typer.Option(
            metavar="NAME",
            help="Repository to restore from. Default, without FILE: the one that the volume uses.",
            show_default=False,
        ),
    ] = ""
    at: AtOption = ""
    snapshot: SnapshotOption = ""
    into: Annotated[
        str,
        typer.Option(
            metavar="VOLUME",
            help="Write the snapshot to this volume, which is created if necessary.",
            show_default=False,
        ),
    ] = ""
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Cancel the volume's restore from a repository.")
    ] = False
    output: Annotated[
        str | None,
        typer.Option(
            metavar="FILE",
            help="Download the output of the volume's backup command, and leave the volume as it "
            "is; - for stdout.",
        ),
    ] = None


def parse_at(text: str) -> int:
    """Return the time of `--at` in milliseconds, or 0 if it is not given."""
    not_after_ms = time.past_ms(text) if text else 0
    if text and not_after_ms <= 0:
        raise typer.BadParameter(f"invalid time {text!r}: it is before 1970")
    return not_after_ms


def restore_from_repository(volume: str, flags: RestoreFlags, guard: Guard) -> None:
    not_after_ms = parse_at(flags.at)
    with SyncClient.connect() as client:
        if flags.cancel:
            name = client.cancel_volume_restore(volume).spec.name
            render.echo(f"✔ cancelled the restore of volume {name}")
            return
        start = partial(
            client.restore_snapshot,
            volume,
            flags.repository,
            snapshot_id=flags.snapshot,
            not_after_ms=not_after_ms,
            into=flags.into,
            node=flags.node,
            force=flags.force,
            wait=False,
        )
        with warning_about_holders(client, flags.into or volume):
            started = guard.run(start)
        state, shown = started, ""
        for state in client.follow_volume_restore(started):
            if (step := describe_step(state)) and step != shown:
                render.note(shown := step)
    render.echo(describe_result(state))


def describe_step(volume: Volume) -> str:
    """Return what a volume's restore is doing, or ""."""
    restore, name = volume.restore, volume.spec.name
    if restore.error:
        return f"{name}: {restore.error}; trying again"
    if restore.force and is_held(volume):
        return f"{name}: stopping its tasks and replacing its data"
    if restore.hostname:
        return f"{name}: downloading {restore.snapshot_id[:SHORT_ID_LENGTH]} to {restore.hostname}"
    return ""


def describe_result(volume: Volume) -> str:
    last = volume.last_restore
    return (
        f"✔ restored volume {volume.spec.name} on {last.hostname} from snapshot "
        f"{last.snapshot_id[:SHORT_ID_LENGTH]} of {format_utc_time(last.snapshot_at_ms)}"
    )
