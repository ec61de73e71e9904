"""`kubectl version`: of this program, and of the managers."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient, __version__
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import say

app = verb()


@app.command(cls=Verb)
def version(
    client: Annotated[bool, typer.Option("--client", help="Only of this program.")] = False,
) -> None:
    """Print the versions of this program and of the managers."""
    say([f"Client Version: v{__version__}"])
    if client:
        return
    with SyncClient.connect() as connected:
        answer = connected.nodes()
    leader = next(node for node in answer.nodes if node.id == answer.leader_id)
    say([f"Server Version: v{leader.description.swarmpy_version}"])
