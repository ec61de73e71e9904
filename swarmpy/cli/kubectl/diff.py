"""`kubectl diff`: what `apply` would change."""

from __future__ import annotations

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.manifests import ManifestFlags, load
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.changes import show_changes

app = verb()


@app.command(cls=Verb)
@with_flags
def diff(*, flags: ManifestFlags) -> None:
    """Say how the swarm differs from manifests; change nothing.

    Exit codes: 0 it does not differ, 1 it does, 2 an error.
    """
    request = load(flags).asked.request()
    request.dry_run = True
    with SyncClient.connect() as client:
        changes = client.apply_objects(request).changes
    if show_changes(changes):
        raise typer.Exit(1)
