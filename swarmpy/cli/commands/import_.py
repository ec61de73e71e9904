"""`swarmpy import`: writes Compose files for the services of a running Docker Swarm."""

import asyncio
import shlex
from pathlib import Path
from typing import Annotated

import typer

from swarmpy.cli.lazy import command_app
from swarmpy.cli.output.messages import warn
from swarmpy.cli.output.render import echo
from swarmpy.dockerapi.importer.directory import compose_problems, write_directory
from swarmpy.dockerapi.importer.inventory import take_inventory
from swarmpy.dockerapi.importer.render import SCRIPT, render
from swarmpy.dockerapi.importer.source import read_swarm
from swarmpy.errors import InvalidInput

app = command_app()


@app.command("import")
def import_swarm(
    directory: Annotated[
        Path, typer.Argument(metavar="DIRECTORY", help="Directory to write the files to.")
    ],
    source: Annotated[
        str,
        typer.Option(
            "--from",
            metavar="URL",
            envvar="DOCKER_HOST",
            help="Docker socket of a Docker Swarm manager: unix://PATH or tcp://HOST:PORT.",
        ),
    ] = "unix:///var/run/docker.sock",
    force: Annotated[bool, typer.Option("--force", help="Overwrite existing files.")] = False,
) -> None:
    """Write a Compose file for each stack of a running Docker Swarm, which is not changed.

    Services without a stack go to the stack "standalone". Services with local volumes are
    restricted to the nodes that have the data. The values of secrets have to be supplied again.
    """
    if not source.startswith(("unix://", "tcp://")):
        raise InvalidInput(
            f"cannot read from {source!r}: expected unix://PATH or tcp://HOST:PORT",
            remedy="run this on a manager of the Docker Swarm: --from unix:///var/run/docker.sock",
        )
    rendered = render(take_inventory(asyncio.run(read_swarm(source))))
    warnings = [*rendered.warnings, *compose_problems(rendered)]
    write_directory(rendered, directory, overwrite=force)
    for text in warnings:
        warn(text)
    lines = [f"Wrote {len(rendered.stacks)} stack file(s) to {directory}."]
    if rendered.secrets:
        lines += ["", "Docker does not return the values of secrets. Write each to its file:"]
        lines += [f"  {name}: {directory / path}" for name, path in rendered.secrets.items()]
    lines += ["", "When the nodes have moved, run on a SwarmPy manager:"]
    lines += [f"  {shlex.join(['sh', str(directory / SCRIPT)])}"]
    for name, path in rendered.stacks.items():
        lines += [f"  swarmpy stack deploy -c {shlex.quote(str(directory / path))} {name}"]
    for line in lines:
        echo(line)
