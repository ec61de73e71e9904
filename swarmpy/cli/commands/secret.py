"""`swarmpy secret`: files, and keys of files, that services refer to by name."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.files import PARTS, add_making
from swarmpy.cli.flags.base import Format, InspectFlags, ListFlags, with_flags
from swarmpy.cli.lazy import noun
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import plain
from swarmpy.cli.output.table import Columns
from swarmpy.core.model.file_versions import family_of, number_of
from swarmpy.pb.objects_pb2 import Secret

app = noun("Secrets: nobody but the tasks that name them ever reads them again.")

_COLUMNS: Columns[Secret] = {
    "ID": lambda row: row.id,
    "NAME": family_of,
    "VERSION": lambda row: str(number_of(row)),
    "KEYS": lambda row: str(len([key for key in row.sizes if key]) or ""),
    "SIZE": lambda row: f"{sum(row.sizes.values())} B",
    "AGE": lambda row: time.age(row.created_at_ms),
}

add_making(app, SyncClient.create_secret, SyncClient.update_secret)


@app.command("inspect")
@with_flags
def inspect(
    secret: Annotated[str, typer.Argument(metavar="SECRET")],
    flags: InspectFlags,
) -> None:
    """Show the keys of its newest version, and how long each is; never what it is."""
    with SyncClient.connect() as client:
        row = client.secret(secret)
    if flags.output is Format.TABLE:
        render.show(list(dict(row.sizes).items()), PARTS, flags.output, list)
    else:
        render.show([row], _COLUMNS, flags.output, plain)


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List the secrets; their content never comes back."""
    with SyncClient.connect() as client:
        secrets = client.secrets()
    render.listing(secrets, _COLUMNS, lambda row: row.id, flags)


@app.command("rm")
def rm(secrets: Annotated[list[str], typer.Argument(metavar="SECRET...")]) -> None:
    """Forget secrets, all versions of them, that no service refers to."""
    with SyncClient.connect() as client:
        for secret in secrets:
            client.remove_secret(secret)
            render.say(secret)
