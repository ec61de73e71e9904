"""`swarmpy dev`: runs a multi-node development swarm on this host."""

from pathlib import Path
from typing import Annotated

import typer

from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render

app = command_app()


@app.command()
def dev(
    managers: Annotated[int, typer.Option(help="Number of managers: 1, 3, 5 or 7.")] = 3,
    workers: Annotated[int, typer.Option(help="Number of workers.")] = 2,
    runtime: Annotated[
        str,
        typer.Option(
            metavar="docker|process|auto",
            help="Container runtime; auto uses docker if it is available.",
        ),
    ] = "auto",
    state_dir: Annotated[
        Path | None,
        typer.Option(help="Directory in which to keep the state. Default: the state is discarded."),
    ] = None,
    deploy: Annotated[Path | None, typer.Option(help="Manifest to deploy at startup.")] = None,
    once: Annotated[
        bool, typer.Option("--once", help="Exit as soon as the deployed services respond.")
    ] = False,
) -> None:
    """Run a temporary development swarm on this host until Ctrl-C."""
    from swarmpy.daemon import dev as dev_swarm  # noqa: PLC0415  # keeps --help fast

    options = dev_swarm.DevSwarm(
        managers=managers,
        workers=workers,
        runtime=runtime,
        state_dir=state_dir,
        deploy=deploy,
        once=once,
    )
    dev_swarm.run(options, render.echo)
