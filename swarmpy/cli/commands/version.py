"""`swarmpy version`: prints the version."""

from __future__ import annotations

import swarmpy
from swarmpy.cli.lazy import command_app

app = command_app()


@app.command()
def version() -> None:
    """Show the version."""
    print(swarmpy.__version__)
