"""`swarmpy ui`: serves the web dashboard on the loopback interface."""

import os
import secrets
import sys
import webbrowser
from typing import Annotated

import typer

from swarmpy.cli.lazy import command_app
from swarmpy.cli.local.api_proxy import serve_local_api
from swarmpy.cli.output.table import write_lines
from swarmpy.daemon.dashboard.apps import local_app

app = command_app()

SECRET_BYTES = 16
DISPLAY_VARIABLES = frozenset({"DISPLAY", "WAYLAND_DISPLAY"})
"""Environment variables that indicate a graphical session on Linux."""


@app.command()
def ui(
    port: Annotated[
        int, typer.Option("--port", "-p", help="Local port to listen on; 0 picks a free port.")
    ] = 0,
    browser: Annotated[
        bool,
        typer.Option("--browser/--no-browser", help="Open the dashboard in the default browser."),
    ] = True,
) -> None:
    """Open the web dashboard and serve it until interrupted.

    The dashboard is reachable only from this host, at a URL that contains a random secret.
    """
    secret = secrets.token_urlsafe(SECRET_BYTES)

    def ready(host_port: str) -> None:
        address = f"http://{host_port}/{secret}/ui/"
        write_lines([address])
        if browser and (sys.platform != "linux" or not DISPLAY_VARIABLES.isdisjoint(os.environ)):
            webbrowser.open(address)

    serve_local_api(port, ready, lambda client: local_app(client, secret))
