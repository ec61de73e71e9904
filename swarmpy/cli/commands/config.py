"""`swarmpy config`: files, and keys of files, that services refer to by name."""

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
from swarmpy.core.model.file_versions import family_of, number_of, sizes
from swarmpy.pb.objects_pb2 import Config

app = noun("Configs. CONFIG is an id, a unique prefix of one, or a name.")

_COLUMNS: Columns[Config] = {
    "ID": lambda row: row.id,
    "NAME": family_of,
    "VERSION": lambda row: str(number_of(row)),
    "KEYS": lambda row: str(len(row.spec.entries) or ""),
    "SIZE": lambda row: f"{sum(sizes(row.spec).values())} B",
    "AGE": lambda row: time.age(row.created_at_ms),
}

add_making(app, SyncClient.create_config, SyncClient.update_config)


@app.command("inspect")
@with_flags
def inspect(
    config: Annotated[str, typer.Argument(metavar="CONFIG")],
    flags: InspectFlags,
) -> None:
    """Show the keys of its newest version, and how long each is; all of it with --format."""
    with SyncClient.connect() as client:
        row = client.config(config)
    if flags.output is Format.TABLE:
        render.show(list(sizes(row.spec).items()), PARTS, flags.output, list)
    else:
        render.show([row], _COLUMNS, flags.output, plain)


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List the configs."""
    with SyncClient.connect() as client:
        configs = client.configs()
    render.listing(configs, _COLUMNS, lambda row: row.id, flags)


@app.command("rm")
def rm(configs: Annotated[list[str], typer.Argument(metavar="CONFIG...")]) -> None:
    """Forget configs, all versions of them, that no service refers to."""
    with SyncClient.connect() as client:
        for config in configs:
            client.remove_config(config)
            render.say(config)
