"""`swarmpy service`: manages services and their rolling updates."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import (
    InspectFlags,
    ListFlags,
    WaitFlags,
    with_flags,
)
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.logs import LogFlags, print_logs
from swarmpy.cli.output.progress import wait
from swarmpy.cli.output.services import show_services
from swarmpy.cli.output.table import Columns
from swarmpy.cli.output.tasks import show_tasks
from swarmpy.cli.output.volumes import listed_volumes, report_removed
from swarmpy.pb.objects_pb2 import Revision

app = group_app(
    "Manage services.\n\nSERVICE is an ID, a unique ID prefix or a name.",
    more="swarmpy.cli.commands.service_create",
)

ServiceArgument = Annotated[str, typer.Argument(metavar="SERVICE")]


@app.command("scale")
@with_flags
def scale(
    scales: Annotated[list[str], typer.Argument(metavar="SERVICE=REPLICAS...")], flags: WaitFlags
) -> None:
    """Scale one or more services.

    For a replicated job, REPLICAS is the number of completions.
    """
    sizes = [_parse_scale(text) for text in scales]
    with SyncClient.connect() as client:
        for scaled, size in [(client.scale(service, size), size) for service, size in sizes]:
            render.echo(f"{scaled.spec.name} scaled to {size}")
            wait(client, scaled, flags)


@app.command("rollback")
@with_flags
def rollback(
    service: ServiceArgument,
    to: Annotated[
        int,
        typer.Option(
            "--to",
            metavar="REVISION",
            min=0,
            help="Revision to roll back to. Default: the previous one.",
        ),
    ] = 0,
    *,
    flags: WaitFlags,
) -> None:
    """Revert a service to its previous spec or to a given revision."""
    with SyncClient.connect() as client:
        rolled_back = client.rollback(service, revision=to)
        render.echo(f"{rolled_back.id} {rolled_back.spec.name}")
        wait(client, rolled_back, flags)


_REVISION_COLUMNS: Columns[Revision] = {
    "REVISION": lambda row: str(row.number),
    "IMAGE": lambda row: ", ".join(container.image for container in row.spec.task.containers),
    "REASON": lambda row: row.reason,
    "AGE": lambda row: time.age(row.created_at_ms),
    "BY": lambda row: row.deployed_by,
}


@app.command("history")
@with_flags
def history(service: ServiceArgument, flags: ListFlags) -> None:
    """List the revisions of a service. The last one is current."""
    with SyncClient.connect() as client:
        revisions = client.revisions(service)
    render.listing(revisions, _REVISION_COLUMNS, lambda row: str(row.number), flags)


@app.command("pause")
def pause(service: ServiceArgument) -> None:
    """Pause updates of a service until it is resumed."""
    with SyncClient.connect() as client:
        render.echo(client.pause(service).spec.name)


@app.command("resume")
@with_flags
def resume(service: ServiceArgument, flags: WaitFlags) -> None:
    """Resume updates of a service.

    This also resumes an update that was paused because it failed.
    """
    with SyncClient.connect() as client:
        resumed = client.resume(service)
        render.echo(resumed.spec.name)
        wait(client, resumed, flags)


@app.command("promote")
@with_flags
def promote(service: ServiceArgument, flags: WaitFlags) -> None:
    """End the canary of a service early and continue its update.

    To end it and return to the previous version, use `swarmpy service rollback`.
    """
    with SyncClient.connect() as client:
        promoted = client.promote(service)
        render.echo(promoted.spec.name)
        wait(client, promoted, flags)


@app.command("restart")
@with_flags
def restart(service: ServiceArgument, flags: WaitFlags) -> None:
    """Restart a service with a rolling update. A job runs again."""
    with SyncClient.connect() as client:
        restarted = client.restart(service)
        render.echo(f"{restarted.id} {restarted.spec.name}")
        wait(client, restarted, flags)


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List services."""
    with SyncClient.connect() as client:
        response = client.services()
    show_services(response, flags)


@app.command("ps")
@with_flags
def ps(
    service: ServiceArgument,
    *,
    flags: ListFlags,
) -> None:
    """List the tasks of a service by slot, including replaced tasks."""
    with SyncClient.connect() as client:
        tasks = client.tasks(service=service, ended=True)
        show_tasks(client, tasks, flags, service=client.service(service))


@app.command("inspect")
@with_flags
def inspect(
    services: Annotated[list[str], typer.Argument(metavar="SERVICE...")], flags: InspectFlags
) -> None:
    """Display detailed information on one or more services."""
    with SyncClient.connect() as client:
        render.inspect_all([client.service(service) for service in services], flags.output)


@app.command("logs")
@with_flags
def logs(service: ServiceArgument, flags: LogFlags) -> None:
    """Fetch the logs of a service, merged in time order."""
    with SyncClient.connect() as client:
        print_logs(client, service, client.tasks(service=service, ended=True), flags)


@app.command("rm")
@with_flags
def rm(
    services: Annotated[list[str], typer.Argument(metavar="SERVICE...")],
    flags: WaitFlags,
    volumes: Annotated[
        bool,
        typer.Option(
            "--volumes", help="Also delete the services' per-slot volumes and their data."
        ),
    ] = False,
) -> None:
    """Remove one or more services.

    Unless --detach is given, the names can be reused when the command returns.
    """
    with SyncClient.connect() as client:
        removed_ids, rows = [], listed_volumes(client) if volumes else []
        for service in services:
            removed_ids.append(client.remove_service(service, volumes=volumes))
            render.echo(service)
            report_removed(client, (row for row in rows if row.service_id == removed_ids[-1]))
        if not flags.detach:
            client.wait_gone(services=removed_ids, timeout_s=flags.timeout)


def _parse_scale(text: str) -> tuple[str, int]:
    service, _, replicas = text.rpartition("=")
    if not service or not replicas.isdecimal():
        raise typer.BadParameter(
            f"invalid argument {text!r}: expected SERVICE=REPLICAS, such as web=3"
        )
    return service, int(replicas)
