"""`swarmpy volume move` and `failover`, and the moves of `swarmpy node drain --move-volumes`."""

from collections.abc import Sequence
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.output import render
from swarmpy.cli.output.table import format_size
from swarmpy.cli.output.time import format_duration
from swarmpy.cli.output.volumes import warn_about_old_hosts
from swarmpy.core.findings.catalogue.protection import FAILOVER_LOSES_WRITES
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.volumes import has_external_storage, is_bound
from swarmpy.errors import SwarmPyError
from swarmpy.pb.volume_move_pb2 import (
    MOVE_KIND_CONVERSION,
    MOVE_KIND_FAILOVER,
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_COMPLETED,
    MOVE_PHASE_COPYING,
    MOVE_PHASE_FENCING,
    MOVE_PHASE_STARTING,
    MOVE_PHASE_STOPPING,
    MOVE_PHASE_SYNCING,
    VolumeMove,
)
from swarmpy.rpc.call_warnings import warn

_PHASES = {
    MOVE_PHASE_COPYING: "copying from {source} to {target}",
    MOVE_PHASE_STOPPING: "stopping its tasks on {source}",
    MOVE_PHASE_SYNCING: "copying the changes and verifying",
    MOVE_PHASE_FENCING: "waiting for the lease of {source} to end",
    MOVE_PHASE_COMMITTING: "switching to {target}",
    MOVE_PHASE_STARTING: "waiting for its tasks to be healthy on {target}",
}
_CONVERSION_PHASES = {
    **_PHASES,
    MOVE_PHASE_COPYING: "converting its storage on {source}",
    MOVE_PHASE_COMMITTING: "switching to the converted copy",
}


def move(
    volume: Annotated[str, typer.Argument(metavar="VOLUME")],
    node: Annotated[str, typer.Argument(metavar="[NODE]", show_default=False)] = "",
    cancel: Annotated[
        bool, typer.Option("--cancel", help="Cancel the volume's move. Takes no NODE.")
    ] = False,
    detach: Annotated[
        bool,
        typer.Option("--detach", "-d", help="Exit immediately instead of waiting for completion."),
    ] = False,
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            "-f",
            help="Move even if a task would start with an empty node-scoped volume.",
        ),
    ] = False,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Suppress progress output.")] = False,
) -> None:
    """Move a bound volume and its tasks to another node.

    The data is copied while the tasks run. They are then stopped until the changes are copied and
    verified. The old copy is removed when they are healthy on NODE. Their other volumes move too.
    A move to the standby node is a failover, and one to the volume's own node repeats a failed
    conversion.
    """
    if cancel == bool(node):
        raise typer.BadParameter("specify either NODE or --cancel")
    with SyncClient.connect() as client:
        if cancel:
            render.echo(client.cancel_volume_move(volume).error)
            return
        started = client.move_volume(volume, node, force=force, wait=False)
        if detach and started.id:
            render.echo(f"{_names(started)}: moving to {started.target_hostname}")
        else:
            _follow(client, started, quiet=quiet)


def failover(
    volume: Annotated[str, typer.Argument(metavar="VOLUME")],
    detach: Annotated[
        bool,
        typer.Option("--detach", "-d", help="Exit immediately instead of waiting for completion."),
    ] = False,
    force: Annotated[
        bool,
        typer.Option(
            "--force",
            "-f",
            help="Confirm that an unreachable host is off, and accept the loss of recent writes.",
        ),
    ] = False,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Suppress progress output.")] = False,
) -> None:
    """Start a volume's tasks on its standby node.

    If the volume's node is ready, the tasks are stopped and the last changes are sent, so nothing
    is lost. Otherwise they start on the last complete copy, whose age is shown. Their other volumes
    move too. To cancel it: swarmpy volume move --cancel VOLUME.
    """
    with SyncClient.connect() as client:
        started = client.failover_volume(volume, force=force, wait=False)
        if started.snapshot_at_ms:
            age = format_duration((started.started_at_ms - started.snapshot_at_ms) / 1000)
            warn(
                FAILOVER_LOSES_WRITES(
                    volume, node=started.target_hostname, age_text=age, loss_text=_loss(started)
                )
            )
            warn_about_old_hosts(started.source_hostname)
        if detach:
            render.echo(f"{_names(started)}: failing over to {started.target_hostname}")
        else:
            _follow(client, started, quiet=quiet)


def _loss(state: VolumeMove) -> str:
    taken = format_utc_time(state.snapshot_at_ms)
    return f"what was written after {taken} stays on {state.source_hostname}"


def move_off_nodes(client: SyncClient, nodes: Sequence[str], *, force: bool) -> None:
    """Move every bound volume to a node other than these, one group at a time.

    Volumes with external storage stay, and the drain then asks for confirmation.
    """
    for node in nodes:
        while remaining := [
            item.volume
            for item in client.volumes(node=node)
            if is_bound(item.volume)
            and not item.volume.removing
            and not (has_external_storage(item.volume) or item.volume.anonymous.disposable)
        ]:
            volume = min(remaining, key=lambda volume: volume.spec.name)
            try:
                started = client.move_volume(volume.id, avoid=nodes, force=force, wait=False)
                _follow(client, started, quiet=False)
            except SwarmPyError as error:
                raise type(error)(
                    f"{error.message}\nno node was drained", remedy=error.remedy
                ) from error


def _follow(client: SyncClient, started: VolumeMove, *, quiet: bool) -> None:
    """Show a move's progress on stderr, and its result on stdout."""
    last, progress = started, _ProgressLines()
    try:
        for last in client.follow_volume_move(started):
            if not quiet and last.phase != MOVE_PHASE_COMPLETED:
                progress.show(last)
    except KeyboardInterrupt:
        progress.end()
        name = started.volume_names[0]
        render.warn(f"the move continues; to cancel it: swarmpy volume move --cancel {name}")
        raise
    finally:
        progress.end()
    target = last.target_hostname
    if not last.id:
        render.echo(f"{_names(last)}: already on {target}")
        return
    stopped_s = (last.switched_at_ms - last.stopped_at_ms) / 1000
    downtime = f", tasks stopped for {stopped_s:.1f}s" if last.service_ids else ""
    outcome = f"moved to {target} ({format_size(last.data_bytes)}{downtime})"
    if last.kind == MOVE_KIND_CONVERSION:
        outcome = f"converted on {target} ({format_size(last.data_bytes)}{downtime})"
    elif last.kind == MOVE_KIND_FAILOVER:
        details = _loss(last) if last.snapshot_at_ms else f"nothing was lost{downtime}"
        outcome = f"failed over to {target} ({details})"
    render.echo(f"{_names(last)}: {outcome}")


class _ProgressLines:
    """Prints a line for each phase. On a terminal, the current one also counts the bytes."""

    def __init__(self) -> None:
        self._status = ""

    def show(self, state: VolumeMove) -> None:
        phase = (_CONVERSION_PHASES if state.kind == MOVE_KIND_CONVERSION else _PHASES)[
            state.phase
        ].format(source=state.source_hostname, target=state.target_hostname)
        retry = f"; retrying: {state.error}" if state.error else ""
        status = f"{_names(state)}: {phase}{retry}"
        if status != self._status:
            self._status = status
            render.note(status)
        if state.phase in {MOVE_PHASE_COPYING, MOVE_PHASE_SYNCING} and render.can_redraw():
            render.show_status(f"  {format_size(state.sent_bytes)} sent")

    def end(self) -> None:
        render.clear_status()


def _names(state: VolumeMove) -> str:
    return ", ".join(state.volume_names)
