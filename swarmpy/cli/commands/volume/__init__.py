"""`swarmpy volume`: manages volumes."""

from collections.abc import Mapping
from contextlib import nullcontext
from dataclasses import dataclass, field
from functools import partial
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.volume import files, move, pools, sizes, snapshots
from swarmpy.cli.commands.volume.archive import backup, restore
from swarmpy.cli.flags.base import InspectFlags, ListFlags, YesOption, parse_choice, with_flags
from swarmpy.cli.flags.parse import pairs
from swarmpy.cli.guard import Guard
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.volumes import report_removed, warning_about_holders
from swarmpy.core.model.node import is_ready
from swarmpy.core.model.volumes import POLICY_FIELDS, copy_policy, data_kind, is_before_switch
from swarmpy.core.storage.volumes.sizes import total_bytes
from swarmpy.pb.control_pb2 import VolumeSummary
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import (
    VOLUME_RETENTION_DELETE,
    VOLUME_RETENTION_RETAIN,
    VOLUME_SCOPE_NODE,
    VOLUME_SCOPE_PINNED,
    VOLUME_SCOPE_SLOT,
    VolumeSpec,
)
from swarmpy.pb.volume_move_pb2 import COPY_STATE_KEPT, COPY_STATE_OBSOLETE, MOVE_KIND_CONVERSION

app = group_app("Manage volumes.\n\nVOLUME is an ID, a unique ID prefix or a name.")

SCOPES = {
    "node": VOLUME_SCOPE_NODE,
    "pinned": VOLUME_SCOPE_PINNED,
    "slot": VOLUME_SCOPE_SLOT,
}
RETENTIONS = {"retain": VOLUME_RETENTION_RETAIN, "delete": VOLUME_RETENTION_DELETE}
COPY_NOTES = {COPY_STATE_KEPT: "previous copy", COPY_STATE_OBSOLETE: "to be removed"}


@dataclass(frozen=True, slots=True)
class _Row:
    summary: VolumeSummary
    hostnames: Mapping[str, str]

    @property
    def nodes(self) -> str:
        ids = self.summary.volume.node_ids
        names = ", ".join(self.hostnames.get(node_id, f"{node_id} (removed)") for node_id in ids)
        if self.summary.volume.missing:
            return f"{names} (missing)"
        move = self.summary.volume.move
        if not is_before_switch(move):
            return names
        is_conversion = move.kind == MOVE_KIND_CONVERSION
        return f"{names} ({'converting' if is_conversion else f'moving to {move.target_hostname}'})"

    @property
    def candidates(self) -> str:
        volume = self.summary.volume
        notes = {node_id: node_id for node_id in volume.candidate_node_ids}
        for copy in volume.copies:
            if copy.has_volume and copy.state in COPY_NOTES:
                notes[copy.node_id] = COPY_NOTES[copy.state]
        return ", ".join(
            f"{self.hostnames[node_id]} ({note})"
            for node_id, note in notes.items()
            if node_id in self.hostnames
        )

    @property
    def last_backup(self) -> str:
        volume = self.summary.volume
        is_expected = volume.spec.HasField("backup")
        return _copy_age(volume.backup.snapshot_at_ms, volume.backup.error, is_expected=is_expected)

    @property
    def standby(self) -> str:
        volume = self.summary.volume
        status, is_expected = volume.standby, volume.spec.HasField("standby")
        age = _copy_age(status.snapshot.taken_at_ms, status.error, is_expected=is_expected)
        return ", ".join(filter(None, (self.hostnames.get(status.node_id), age)))

    @property
    def used_by(self) -> str:
        if self.summary.volume.removing:
            return "(removing)"
        one = self.summary.volume.anonymous
        kept = f"({'outdated' if one.superseded else 'kept'}: {one.workload} {one.target})"
        return ", ".join(self.summary.tasks or self.summary.users) or (kept if one.target else "")


def _copy_age(at_ms: int, error: str, *, is_expected: bool) -> str:
    age = f"{time.age(at_ms)} ago" if at_ms else "none yet" if is_expected else ""
    return f"{age} (failing)" if error and is_expected else age


_COLUMNS: Columns[_Row] = {
    "ID": lambda row: row.summary.volume.id,
    "NAME": lambda row: row.summary.volume.spec.name,
    "SCOPE": lambda row: data_kind(row.summary.volume).name,
    "DRIVER": lambda row: row.summary.volume.spec.driver or "local",
    "NODE": lambda row: row.nodes,
    "ALSO ON": lambda row: row.candidates,
    "USED BY": lambda row: row.used_by,
    "AGE": lambda row: time.age(row.summary.volume.created_at_ms),
}
_OPTIONAL_COLUMNS: Columns[_Row] = {
    "LAST BACKUP": lambda row: row.last_backup,
    "STANDBY": lambda row: row.standby,
    "SIZE BY NODE": lambda row: sizes.describe_copies(row.summary.sizes),
}
"""Each is shown only if some volume has a value for it."""


@dataclass(frozen=True, slots=True)
class VolumeFlags:
    """Flags of `volume create`."""

    scope: Annotated[
        str,
        typer.Option(
            metavar="node|pinned|slot",
            help="node: one volume on each node that needs it; pinned: a single volume in "
            "the swarm; slot: one volume for each task of a stateful service. Default: bound to "
            "the node of a service with one replica that writes to it, and otherwise as node.",
            show_default=False,
        ),
    ] = ""
    driver: Annotated[str, typer.Option(help="Volume driver of the container engine.")] = "local"
    opt: Annotated[
        list[str],
        typer.Option(
            "--opt",
            "-o",
            metavar="KEY=VALUE",
            help="Set a driver-specific option. Can be repeated.",
        ),
    ] = field(default_factory=list)
    label: Annotated[
        list[str],
        typer.Option(
            "--label", "-l", metavar="KEY=VALUE", help="Set a label on the volume. Can be repeated."
        ),
    ] = field(default_factory=list)
    when_deleted: Annotated[
        str,
        typer.Option(
            metavar="retain|delete",
            help="Retention policy of a slot volume when its service is removed.",
        ),
    ] = "retain"
    when_scaled: Annotated[
        str,
        typer.Option(
            metavar="retain|delete",
            help="Retention policy of a slot volume when its service is scaled down.",
        ),
    ] = "retain"
    backup: Annotated[
        str,
        typer.Option(
            metavar="SETTINGS",
            help="Back it up on a schedule, with the settings of a stack file: "
            "'{schedule: \"@hourly\", keep: {daily: 14}}'.",
            show_default=False,
        ),
    ] = ""
    standby: Annotated[
        str,
        typer.Option(
            metavar="SETTINGS",
            help="Keep a standby copy on another node, with the settings of a stack file: "
            "'{every: 30s, failover: auto}'.",
            show_default=False,
        ),
    ] = ""


@app.command("create")
@with_flags
def create(name: Annotated[str, typer.Argument(metavar="NAME")], flags: VolumeFlags) -> None:
    """Create a volume.

    The volume is provisioned on a node when the first task there needs it.
    """
    spec = VolumeSpec(
        name=name,
        driver="" if flags.driver == "local" else flags.driver,
        options=pairs(flags.opt),
        labels=pairs(flags.label),
        scope=parse_choice(SCOPES, flags.scope or "node", "--scope"),
        per_node=flags.scope == "node",
        when_deleted=parse_choice(RETENTIONS, flags.when_deleted, "--when-deleted"),
        when_scaled=parse_choice(RETENTIONS, flags.when_scaled, "--when-scaled"),
    )
    for policy in POLICY_FIELDS:
        if text := getattr(flags, policy):
            from swarmpy.manifest.compose.volume_policies import parse_policy  # noqa: PLC0415

            copy_policy(policy, parse_policy(policy, text), spec)
    with SyncClient.connect() as client:
        render.echo(client.create_volume(spec).id)


@app.command("ls")
@with_flags
def ls(
    node: Annotated[
        str, typer.Option(help="List only the volumes on this node.", show_default=False)
    ] = "",
    stack: Annotated[
        str, typer.Option(help="List only the volumes of this stack.", show_default=False)
    ] = "",
    host_paths: Annotated[
        bool, typer.Option("--host-paths", help="Also list the host paths that tasks write to.")
    ] = False,
    size: Annotated[
        bool,
        typer.Option(
            "--size",
            help="Measure the disk space of the volumes and host paths, and list the largest "
            "first. With --node, measure all copies on that node.",
        ),
    ] = False,
    *,
    flags: ListFlags,
) -> None:
    """List volumes with their nodes and users, including the anonymous volumes that are kept."""
    with SyncClient.connect() as client:
        volumes = client.volumes(
            node=node, stack=stack, host_paths=host_paths or size, measure=size
        )
        hostnames = {item.id: item.description.hostname for item in client.visible_nodes()}
    volumes.sort(key=lambda item: (-total_bytes(item.sizes), item.volume.spec.name))
    rows = [_Row(item, hostnames) for item in volumes]
    columns = {
        **_COLUMNS,
        **{key: of for key, of in _OPTIONAL_COLUMNS.items() if any(map(of, rows))},
    }
    if size:
        columns["SIZE"] = lambda row: sizes.describe_total(row.summary.sizes)
    render.listing(
        rows, columns, lambda row: row.summary.volume.id, flags, lambda row: plain(row.summary)
    )
    sizes.warn_of_incomplete_sizes(volumes)


app.command("backup")(backup)
app.command("restore")(restore)
app.command("snapshots")(snapshots.snapshots)
app.command("files")(files.files)


@app.command("inspect")
@with_flags
def inspect(volume: Annotated[str, typer.Argument(metavar="VOLUME")], flags: InspectFlags) -> None:
    """Display detailed information on a volume."""
    with SyncClient.connect() as client:
        render.inspect(client.volume(volume), flags.output)


app.command("move")(move.move)
app.command("failover")(move.failover)
app.command("pools")(pools.pools)


@app.command("reattach")
def reattach(
    volume: Annotated[str, typer.Argument(metavar="VOLUME")],
    node: Annotated[str, typer.Argument(metavar="NODE")],
) -> None:
    """Bind a volume to another node that holds its data.

    swarmpy volume ls lists these nodes under ALSO ON. No data is copied or removed.
    """
    with SyncClient.connect() as client, warning_about_holders(client, volume):
        render.echo(client.reattach_volume(volume, node).spec.name)


@app.command("prune-diverged")
def prune_diverged(
    volume: Annotated[str, typer.Argument(metavar="VOLUME")], yes: YesOption = False
) -> None:
    """Remove the copies of a volume that its former nodes have kept since a failover.

    They hold the writes that the failover lost. swarmpy status shows where they are.
    """
    with SyncClient.connect() as client:
        copies = Guard(yes=yes).run(partial(client.prune_diverged_copies, volume))
        ready = {node.id for node in client.visible_nodes() if is_ready(node)}
    for copy in copies:
        when = "" if copy.node_id in ready else " when that node returns"
        render.echo(f"{volume}: removing the diverged copy on {copy.hostname}{when}")
    if not copies:
        render.note(f"{volume} has no diverged copy")


@app.command("rm")
def rm(
    volumes: Annotated[list[str], typer.Argument(metavar="VOLUME...")],
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            "-f",
            help="Also remove volumes that are in use; their tasks start again with empty volumes.",
        ),
    ] = False,
    yes: YesOption = False,
) -> None:
    """Remove one or more volumes and their data."""
    with SyncClient.connect() as client:

        def remove(volume: str) -> Volume:
            row = client.volume(volume).volume
            with warning_about_holders(client, volume) if force else nullcontext():
                client.remove_volume(volume, force=force)
            return row

        for volume, row in Guard(yes=yes).each(remove, volumes):
            render.echo(volume)
            report_removed(client, [row])
