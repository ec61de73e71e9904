"""`swarmpy swarm join-token`: a token as Docker gives them, but with an end."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.commands import token
from swarmpy.cli.lazy import verb

USES = 100
TTL_S = 3600.0

app = verb()


@app.command()
def join_token(
    role: Annotated[str, typer.Argument(metavar="worker|manager")],
    rotate: Annotated[
        bool, typer.Option("--rotate", help="Take back the ones for this role that are out.")
    ] = False,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Print only the token.")] = False,
) -> None:
    """Make a token for 100 machines and an hour; `swarmpy token create` makes others."""
    if rotate and role in token.ROLES:
        with SyncClient.connect() as client:
            for known in client.tokens():
                if known.role == token.ROLES[role]:
                    client.revoke_token(known.id)
    token.create(role, TTL_S, USES, quiet)
