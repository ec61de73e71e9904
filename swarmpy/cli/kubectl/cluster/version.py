"""`kubectl version`: print the client and server versions."""

from typing import Annotated

import typer

from swarmpy import SyncClient, __version__
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import write_lines

app = verb()


@app.command(cls=Verb)
def version(
    client: Annotated[
        bool, typer.Option("--client", help="Print only the client version.")
    ] = False,
) -> None:
    """Print the client and server versions."""
    write_lines([f"Client Version: v{__version__}"])
    if client:
        return
    with SyncClient.connect() as connected:
        response = connected.nodes()
    leader = next(node for node in response.nodes if node.id == response.leader_id)
    write_lines([f"Server Version: v{leader.description.swarmpy_version}"])
