"""`swarmpy swarm join-token`: Docker's command for join tokens, except that tokens expire."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands.access import token
from swarmpy.cli.lazy import command_app

USES = 100
TTL_S = 3600.0

app = command_app()


@app.command()
def join_token(
    role: Annotated[str, typer.Argument(metavar="worker|manager")],
    rotate: Annotated[
        bool, typer.Option("--rotate", help="Revoke the existing tokens for this role first.")
    ] = False,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Only display the token.")] = False,
) -> None:
    """Create a join token that is valid for 100 nodes and one hour.

    Use swarmpy token create for other limits.
    """
    if rotate and role in token.ROLES:
        with SyncClient.connect() as client:
            for existing in client.tokens():
                if existing.role == token.ROLES[role]:
                    client.revoke_token(existing.id)
    token.create(role, TTL_S, USES, quiet)
