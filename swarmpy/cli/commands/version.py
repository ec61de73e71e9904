"""`swarmpy version`: prints the version."""

from __future__ import annotations

import swarmpy
from swarmpy.cli.lazy import verb

app = verb()


@app.command()
def version() -> None:
    """Show the version."""
    print(swarmpy.__version__)
