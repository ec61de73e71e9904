"""`swarmpy leave`: removes this host from its swarm."""

from typing import Annotated

import typer

from swarmpy.cli.flags.node import StateDirOption, settings_of
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output import render
from swarmpy.client.transport.identity import read_stored_identity
from swarmpy.daemon.settings import Settings
from swarmpy.errors import InvalidInput, WrongState
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER

app = command_app()


@app.command()
def leave(
    force: Annotated[
        bool, typer.Option("--force", "-f", help="Leave even if this node is a manager.")
    ] = False,
    state_dir: StateDirOption = None,
) -> None:
    """Leave the swarm.

    Stops this node's tasks and daemon, and deletes its swarm state. A manager that reaches a
    leader is demoted first, so that the others keep their quorum.
    """
    from swarmpy.cli.machine import demotion  # noqa: PLC0415
    from swarmpy.cli.output.what_if import report_local_loss  # noqa: PLC0415
    from swarmpy.daemon import bootstrap  # noqa: PLC0415  # keeps --help fast
    from swarmpy.daemon.restore import spare_copies  # noqa: PLC0415

    settings = settings_of(state_dir)
    spare_copies.repair(settings.state_dir)  # a damaged certificate would hide the role
    node = demotion.demotable_node(settings) if force and _is_manager(settings) else None
    report_local_loss(settings, keeps_vote=node is None)
    if not force and _is_manager(settings):
        raise WrongState(
            "this node is a manager: leaving can cost the swarm its quorum, and the "
            "swarm's state is lost when the last manager leaves",
            remedy="run swarmpy node demote on another manager first; or save the state with "
            "swarmpy backup FILE, and delete it with swarmpy leave --force",
        )
    if node is not None:
        demotion.demote(settings, node)
    bootstrap.leave(settings, render.echo, render.warn)
    render.echo("✔ this node has left the swarm")


def _is_manager(settings: Settings) -> bool:
    try:
        return read_stored_identity(settings.state_dir).role == NODE_ROLE_MANAGER
    except InvalidInput:
        return False
