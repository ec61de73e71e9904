"""`swarmpy ui`: a page that shows the swarm, and follows it."""

from __future__ import annotations

import os
import secrets
import webbrowser
from typing import Annotated

import typer

from swarmpy.cli.lazy import verb
from swarmpy.cli.local.api_here import serve_here
from swarmpy.cli.output.table import say

app = verb()

SECRET_BYTES = 16
DESKTOPS = frozenset({"DISPLAY", "WAYLAND_DISPLAY"})
"""Variables that are there where a browser has a window."""


@app.command()
def ui(
    port: Annotated[int, typer.Option("--port", "-p", help="0: any that is free.")] = 0,
    browser: Annotated[
        bool, typer.Option("--browser/--no-browser", help="Open it in the browser of this machine.")
    ] = True,
) -> None:
    """Show nodes, pods, services and all the rest in a browser, until you interrupt it.

    Only this machine can reach the page, and only who knows its address.
    """
    secret = secrets.token_urlsafe(SECRET_BYTES)

    def ready(where: str) -> None:
        address = f"http://{where}/{secret}/ui/"
        say([address])
        if browser and not DESKTOPS.isdisjoint(os.environ):
            webbrowser.open(address)

    serve_here(port, ready, below=secret)
