"""`kubectl proxy`: Kubernetes' API for programs of this machine."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.local.api_here import serve_here
from swarmpy.cli.output.table import say

app = verb()


@app.command(cls=Verb)
def proxy(
    port: Annotated[int, typer.Option("--port", "-p", help="0: any that is free.")] = 8001,
) -> None:
    """Let kubectl itself, helm and programs speak with the swarm, until you interrupt it.

    kubectl --server=http://127.0.0.1:8001 get pods
    """
    serve_here(port, lambda where: say([f"Starting to serve on {where}"]))
