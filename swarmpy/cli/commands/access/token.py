"""`swarmpy token`: manages join tokens."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ListFlags, with_flags
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.lazy import group_app
from swarmpy.cli.output import render, time
from swarmpy.cli.output.serialize import enum_value_name
from swarmpy.cli.output.table import Columns
from swarmpy.pb.objects_pb2 import JoinToken
from swarmpy.pb.types_pb2 import NODE_ROLE_MANAGER, NODE_ROLE_WORKER, NodeRole

app = group_app(
    "Manage join tokens.\n\nA token allows its holder to add nodes to the "
    "swarm. By default it is valid for one use and one hour."
)

ROLES = {"worker": NODE_ROLE_WORKER, "manager": NODE_ROLE_MANAGER}
_COLUMNS: Columns[JoinToken] = {
    "ID": lambda token: token.id,
    "ROLE": lambda token: enum_value_name(NodeRole.DESCRIPTOR, token.role),
    "USES LEFT": lambda token: str(token.uses_left),
    "EXPIRES IN": lambda token: time.remaining(token.expires_at_ms),
    "AGE": lambda token: time.age(token.created_at_ms),
}


@app.command("create")
def create(
    role: Annotated[
        str,
        typer.Option(metavar="worker|manager", help="Role of the nodes that join with the token."),
    ] = "worker",
    ttl: Annotated[
        float,
        typer.Option(parser=duration_s, metavar="DURATION", help="Validity period of the token."),
    ] = "1h",  # type: ignore[assignment]  # typer parses defaults as well
    uses: Annotated[
        int, typer.Option(min=1, help="Number of nodes that can join with the token.")
    ] = 1,
    quiet: Annotated[bool, typer.Option("--quiet", "-q", help="Only display the token.")] = False,
    node: Annotated[
        str,
        typer.Option(
            "--node",
            metavar="NODE",
            help="Create a token that restores this existing node with swarmpy rejoin after "
            "its certificate has expired.",
        ),
    ] = "",
) -> None:
    """Create a join token and print the join command.

    The token is shown only once.
    """
    if role not in ROLES:
        raise typer.BadParameter(f"invalid role {role!r}: expected one of {', '.join(ROLES)}")
    if node and (role != "worker" or uses != 1):
        raise typer.BadParameter("--node cannot be combined with --role or --uses")
    with SyncClient.connect() as client:
        response = client.create_token(ROLES[role], ttl_s=ttl, uses=uses, node=node)
    if quiet:
        render.echo(response.secret)
        return
    address = next(iter(response.join_addresses), "HOST:2377")
    remaining = time.remaining(response.token.expires_at_ms)
    if node:
        render.echo(
            f"To restore node {response.token.node_id}, run this on it within {remaining}:\n"
        )
    else:
        nodes = f"one {role}" if uses == 1 else f"up to {uses} {role}s"
        render.echo(f"To add {nodes} to this swarm, run this command within {remaining}:\n")
    render.echo(f"    swarmpy {'rejoin' if node else 'join'} {address} --token {response.secret}\n")
    render.echo(
        f"The token is shown only once. To revoke it: swarmpy token revoke {response.token.id}"
    )


@app.command("ls")
@with_flags
def ls(flags: ListFlags) -> None:
    """List join tokens. Expired and used-up tokens stay listed for one day."""
    with SyncClient.connect() as client:
        tokens = client.tokens()
    render.listing(tokens, _COLUMNS, lambda token: token.id, flags)


@app.command("revoke")
def revoke(tokens: Annotated[list[str], typer.Argument(metavar="TOKEN_ID...")]) -> None:
    """Revoke one or more join tokens."""
    with SyncClient.connect() as client:
        for token in tokens:
            client.revoke_token(token)
            render.echo(token)
