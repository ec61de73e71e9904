"""`swarmpy version`: prints the version."""

import sys

import swarmpy
from swarmpy.cli.lazy import command_app
from swarmpy.cli.output.messages import write

app = command_app()


@app.command()
def version() -> None:
    """Show the version."""
    write(f"{swarmpy.__version__}\n", sys.stdout)
