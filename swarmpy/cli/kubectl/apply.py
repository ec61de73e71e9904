"""`kubectl apply`: manifests of Kubernetes become true; what they do not name stays."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import with_flags
from swarmpy.cli.kubectl.manifests import ApplyFlags, ask, dry
from swarmpy.cli.kubectl.prune import prune
from swarmpy.cli.kubectl.scope import SelectorOption
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput
from swarmpy.pb.control_pb2 import APPLY_MODE_ANY

app = verb()


@dataclass(frozen=True, slots=True)
class PruneFlags(ApplyFlags):
    prune: Annotated[
        bool, typer.Option("--prune", help="Remove what has the labels and is not named any more.")
    ] = False
    selector: SelectorOption = ""
    every: Annotated[bool, typer.Option("--all", help="With --prune: whatever its labels are.")] = (
        False
    )


@app.command(cls=Verb)
@with_flags
def apply(*, flags: PruneFlags) -> None:
    """Make what is missing of the objects in manifests of Kubernetes, and change what is there."""
    if flags.prune is not bool(flags.selector or flags.every):
        raise InvalidInput(
            "--prune goes with labels, and they with it", remedy="-l app=web, or --all"
        )
    applied = ask(flags, APPLY_MODE_ANY)
    if flags.prune:
        with SyncClient.connect() as client:
            prune(client, applied, flags.selector, dry=dry(flags))
