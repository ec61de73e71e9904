"""`kubectl diff`: show what `apply` would change."""

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import ShowValuesOption, with_flags
from swarmpy.cli.kubectl.manifests import ManifestFlags, load_manifests, submit
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.changes import show_changes
from swarmpy.pb.control_pb2 import APPLY_MODE_ANY

app = verb()


@app.command(cls=Verb)
@with_flags
def diff(show_values: ShowValuesOption = False, *, flags: ManifestFlags) -> None:
    """Show the differences between the swarm and the manifests, without changing anything.

    Exit codes: 0 no differences, 1 differences found, 2 error.
    """
    loaded = load_manifests(flags)
    with SyncClient.connect() as client:
        changes = submit(client, loaded, APPLY_MODE_ANY, dry_run=True).changes
    if show_changes(changes, show_values=show_values):
        raise typer.Exit(1)
