"""`kubectl proxy`: serve the Kubernetes API on a local port."""

from typing import Annotated

import typer

from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.local.api_proxy import serve_local_api
from swarmpy.cli.output.table import write_lines

app = verb()


@app.command(cls=Verb)
def proxy(
    port: Annotated[
        int, typer.Option("--port", "-p", help="Port to listen on; 0 picks a free port.")
    ] = 8001,
) -> None:
    """Serve the Kubernetes API locally for kubectl, helm and other clients, until interrupted.

    Example: kubectl --server=http://127.0.0.1:8001 get pods
    """
    serve_local_api(port, lambda address: write_lines([f"Starting to serve on {address}"]))
