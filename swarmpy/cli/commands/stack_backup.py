"""`swarmpy stack backup`: makes and lists restore points."""

from collections.abc import Sequence
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import Format, ListFlags, with_flags
from swarmpy.cli.flags.stack import NameArgument, stack_or_project
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.progress import explain_cancelled_backup
from swarmpy.cli.output.table import Columns
from swarmpy.core.storage.restore_points.tags import revision_ids, trigger_name
from swarmpy.errors import InvalidInput, NotFound, PermissionDenied
from swarmpy.pb.restore_points_pb2 import RestorePoint

app = group_app("")


@app.command("backup")
@with_flags
def backup(
    stack: NameArgument = None,
    *,
    list_points: Annotated[
        bool, typer.Option("--list", help="List the restore points instead, oldest first.")
    ] = False,
    flags: ListFlags,
) -> None:
    """Make a restore point: a backup of a stack's data from one instant.

    The containers that mount the data are paused once. If that fails, each volume is backed up
    separately, and the exit code is not 0.
    """
    if flags.filter and not list_points:
        raise InvalidInput("--filter needs --list", remedy="add --list")
    name = stack_or_project(stack)
    with SyncClient.connect() as client:
        if list_points:
            _list(client, name, flags)
        else:
            _create(client, name, flags)


def _create(client: SyncClient, name: str, flags: ListFlags) -> None:
    render.note(f"backing up stack {name}")
    with explain_cancelled_backup("restore point", f"swarmpy stack backup {name} --list"):
        point = client.backup_stack(name)
    if flags.quiet:
        render.echo(point.id)
    elif flags.output is Format.TABLE:
        render.echo(
            f"✔ saved restore point {point.id} of {point.stack} in {point.repository}: revision "
            f"{point.revision} with {_keys(point)} (paused for {point.paused_s:.2f} s)"
        )
    else:
        render.inspect(point, flags.output)


def _list(client: SyncClient, name: str, flags: ListFlags) -> None:
    points = client.restore_points(name)
    lost_ids = _lost_revision_ids(client, name, points)

    def revision(point: RestorePoint) -> str:
        if not lost_ids.isdisjoint(revision_ids(point)):
            return f"{point.revision} (not in the history)"
        return f"{point.revision}{' (partly rolled back)' if point.returned.revision_ids else ''}"

    columns: Columns[RestorePoint] = {
        "ID": lambda point: point.id,
        "TIME": lambda point: time.format_timestamp(point.at_ms),
        "AGE": lambda point: time.age(point.at_ms),
        "TRIGGER": trigger_name,
        "REVISION": revision,
        "DATA": _keys,
    }
    render.listing(points, columns, lambda point: point.id, flags)


def _lost_revision_ids(client: SyncClient, name: str, points: Sequence[RestorePoint]) -> set[str]:
    """Return the ids of the points' revisions that the stack is known to lack."""
    ids = {key for point in points for key in revision_ids(point)}
    try:
        return ids - {revision.id for revision in client.stack_revisions(name, with_records=True)}
    except NotFound:
        return ids
    except PermissionDenied:
        return set()


def _keys(point: RestorePoint) -> str:
    return ", ".join(member.key for member in point.members)
