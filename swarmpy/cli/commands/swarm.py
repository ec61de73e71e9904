"""`swarmpy swarm`: the subcommands of `docker swarm`, under the same names."""

from typing import Any

import typer

from swarmpy.cli.lazy import LazyGroup, load_command

SUBCOMMANDS = {
    "init": "Initialize a swarm.",
    "join": "Join a swarm as a worker or manager.",
    "join-token": "Create a join token and print the join command.",
    "update": "Update the swarm.",
    "ca": "Display or rotate the root CA certificate.",
    "leave": "Leave the swarm.",
    "unlock": "Unlock the local node.",
    "unlock-key": "Display or rotate the unlock key.",
}


class SwarmGroup(LazyGroup):
    summaries = SUBCOMMANDS

    def get_command(self, ctx: Any, cmd_name: str) -> Any:
        if cmd_name == "update":
            return load_command(self.packages, "cluster").get_command(ctx, cmd_name)
        return super().get_command(ctx, cmd_name)


app = typer.Typer(
    help="Manage the swarm with the command names of docker swarm.",
    cls=SwarmGroup,
    no_args_is_help=True,
    rich_markup_mode=None,
    pretty_exceptions_enable=False,
    add_completion=False,
)


@app.callback()
def no_group_options() -> None:
    pass
