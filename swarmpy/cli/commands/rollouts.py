"""What `swarmpy service` does with updates: back, to a halt, on, once more, and their history."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, WaitFlags, with_flags
from swarmpy.cli.output import render, time
from swarmpy.cli.output.progress import wait
from swarmpy.cli.output.table import Columns
from swarmpy.pb.objects_pb2 import Revision

app = typer.Typer()
"""Its commands are some of those of `swarmpy service`."""

ServiceArgument = Annotated[str, typer.Argument(metavar="SERVICE")]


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
        returned = client.rollback(service, revision=to)
        render.say(f"{returned.id} {returned.spec.name}")
        wait(client, returned, flags)


_REVISION_COLUMNS: Columns[Revision] = {
    "REVISION": lambda row: str(row.number),
    "IMAGE": lambda row: ", ".join(one.image for one in row.spec.task.containers),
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
        render.say(client.pause(service).spec.name)


@app.command("resume")
@with_flags
def resume(service: ServiceArgument, flags: WaitFlags) -> None:
    """Resume updates of a service.

    This also resumes an update that was paused because it failed.
    """
    with SyncClient.connect() as client:
        resumed = client.resume(service)
        render.say(resumed.spec.name)
        wait(client, resumed, flags)


@app.command("restart")
@with_flags
def restart(service: ServiceArgument, flags: WaitFlags) -> None:
    """Restart a service with a rolling update. A job runs again."""
    with SyncClient.connect() as client:
        restarted = client.restart(service)
        render.say(f"{restarted.id} {restarted.spec.name}")
        wait(client, restarted, flags)
