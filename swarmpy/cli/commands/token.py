"""`swarmpy token`: the right to join, with an end."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.lazy import noun
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import word
from swarmpy.cli.output.table import Columns
from swarmpy.pb.objects_pb2 import JoinToken
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NodeRole

app = noun("Tokens: who has one may add machines, for an hour and once unless you say otherwise.")

ROLES = {"worker": NODE_ROLE_WORKER, "manager": NODE_ROLE_MANAGER}
_COLUMNS: Columns[JoinToken] = {
    "ID": lambda token: token.id,
    "ROLE": lambda token: word(NodeRole.DESCRIPTOR, token.role),
    "USES LEFT": lambda token: str(token.uses_left),
    "EXPIRES IN": lambda token: time.remaining(token.expires_at_ms),
    "AGE": lambda token: time.age(token.created_at_ms),
}


@app.command("create")
def create(
    role: Annotated[str, typer.Option(metavar="worker|manager")] = "worker",
    ttl: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="How long it is good.")
    ] = "1h",  # type: ignore[assignment]  # typer parses defaults as well
    uses: Annotated[int, typer.Option(min=1, help="How many machines it may add.")] = 1,
    quiet: Annotated[
        bool, typer.Option("--quiet", "-q", help="Print only the token, for scripts.")
    ] = False,
    node: Annotated[
        str,
        typer.Option(
            "--node",
            metavar="NODE",
            help="Restore this existing node, whose certificate has expired, with swarmpy rejoin.",
        ),
    ] = "",
) -> None:
    """Make a token and print, this once, the command that uses it."""
    if role not in ROLES:
        raise typer.BadParameter(f"{role!r} is none of {', '.join(ROLES)}")
    if node and (role != "worker" or uses != 1):
        raise typer.BadParameter("--node cannot be combined with --role or --uses")
    with SyncClient.connect() as client:
        answer = client.create_token(ROLES[role], ttl_s=ttl, uses=uses, node=node)
    if quiet:
        render.say(answer.secret)
        return
    address = next(iter(answer.join_addresses), "HOST:2377")
    remaining = time.remaining(answer.token.expires_at_ms)
    if node:
        render.say(f"Restores node {answer.token.node_id}. Run it there within {remaining}:\n")
    else:
        machines = "one machine" if uses == 1 else f"{uses} machines"
        render.say(f"Adds {machines} as {role} within {remaining}:\n")
    render.say(f"    swarmpy {'rejoin' if node else 'join'} {address} --token {answer.secret}\n")
    render.say(f"It is not shown again. swarmpy token revoke {answer.token.id} takes it back.")


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List the tokens; one that has ended is shown for another day."""
    with SyncClient.connect() as client:
        tokens = client.tokens()
    render.listing(tokens, _COLUMNS, lambda token: token.id, flags)


@app.command("revoke")
def revoke(tokens: Annotated[list[str], typer.Argument(metavar="TOKEN_ID...")]) -> None:
    """Make tokens worthless."""
    with SyncClient.connect() as client:
        for token in tokens:
            client.revoke_token(token)
            render.say(token)
