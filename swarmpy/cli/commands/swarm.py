"""`swarmpy swarm`: what Docker keeps below `docker swarm`, under the names that it has there."""

from __future__ import annotations

from typing import Any

import typer

from swarmpy.cli.lazy import LazyGroup, load

HERE = {
    "init": "Start a swarm on this machine.",
    "join": "Add this machine to a swarm.",
    "join-token": "Make a token and print, this once, the command that uses it.",
    "update": "Change settings of the swarm.",
    "ca": "Print the CA certificate, or rotate the CA.",
    "leave": "Take this machine out of its swarm.",
    "unlock": "Open this machine's locked node.",
    "unlock-key": "Show the key that opens locked managers, or make a new one.",
}


class Swarm(LazyGroup):
    about = HERE

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name == "update":
            return load(self.packages, "cluster").get_command(ctx, cmd_name)
        return super().get_command(ctx, cmd_name)


app = typer.Typer(
    help="The same commands as without `swarm`, for those who have typed `docker swarm` before.",
    cls=Swarm,
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    add_completion=False,
)


@app.callback()
def nothing_in_common() -> None:
    pass
