"""`swarmpy events`: lists and follows events."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, FormatOption
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import enum_value_name, plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.events import event_matches, is_in_range
from swarmpy.pb.objects_pb2 import Event, EventLevel

app = command_app()

_COLUMNS: Columns[Event] = {
    "TIME": lambda event: time.format_timestamp(event.created_at_ms),
    "LEVEL": lambda event: enum_value_name(EventLevel.DESCRIPTOR, event.level),
    "OBJECT": lambda event: f"{event.kind} {event.object_name or event.object_id}",
    "REASON": lambda event: event.reason,
    "MESSAGE": lambda event: event.message,
}


@app.command()
def events(
    ref: Annotated[
        str,
        typer.Argument(
            metavar="[OBJECT]",
            help="ID or name of a stack, a service or another object. Default: all objects.",
            show_default=False,
        ),
    ] = "",
    follow: Annotated[bool, typer.Option("--follow", "-f", help="Follow new events.")] = False,
    since: Annotated[
        str,
        typer.Option(
            metavar="DURATION|TIME",
            help="Show events since a time (e.g. 2026-12-01T22:00Z) or a duration ago (e.g. 12h).",
        ),
    ] = "",
    until: Annotated[
        str, typer.Option(metavar="DURATION|TIME", help="Show events up to a time, as for --since.")
    ] = "",
    output: FormatOption = Format.TABLE,
) -> None:
    """List events, oldest first.

    A stack's events include those of all its objects, and a service's those of its tasks, also
    after they were removed.
    """
    since_ms, until_ms = time.parse_range(since, until)
    if follow and until:
        raise typer.BadParameter("--follow cannot be combined with --until")
    with SyncClient.connect() as client:
        past = client.events(ref)
        shown = [one for one in past if is_in_range(one.created_at_ms, since_ms, until_ms)]
        render.show(shown, _COLUMNS, output, plain)
        if follow:
            _follow(client, ref, {event.id for event in past}, output)


def _follow(client: SyncClient, ref: str, seen: set[str], output: Format) -> None:
    for changes in client.watch(["events"]):
        for row in changes.rows:
            if isinstance(row, Event) and row.id not in seen and event_matches(row, ref):
                render.show_one(row, _COLUMNS, output, plain)
        if changes.resync:
            seen = {row.id for row in changes.rows}
        else:
            seen.difference_update(removed.id for removed in changes.removed)
            seen.update(row.id for row in changes.rows)
