"""`kubectl apply`: create or update the objects in Kubernetes manifests, and optionally prune."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.deploy.apply import prune
from swarmpy.cli.kubectl.flags import SelectorOption
from swarmpy.cli.kubectl.manifests import ApplyFlags, apply_manifests, dry_run_suffix
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import APPLY_MODE_ANY

app = verb()


@dataclass(frozen=True, slots=True)
class PruneFlags(ApplyFlags):
    prune: Annotated[
        bool,
        typer.Option("--prune", help="Delete matching resources that are not in the manifests."),
    ] = False
    selector: SelectorOption = ""
    every: Annotated[
        bool, typer.Option("--all", help="With --prune, match resources with any labels.")
    ] = False


@app.command(cls=Verb)
@with_flags
def apply(*, flags: PruneFlags) -> None:
    """Create or update resources from Kubernetes manifests."""
    if flags.prune is not bool(flags.selector or flags.every):
        raise InvalidInput(
            "--prune requires -l or --all, and they require --prune",
            remedy="use --prune -l app=web, or --prune --all",
        )
    applied = apply_manifests(flags, APPLY_MODE_ANY)
    if flags.prune:
        with SyncClient.connect() as client:
            prune(client, applied, flags.selector, dry_run_note=dry_run_suffix(flags))
