"""`kubectl scale`: set the number of replicas of a workload."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.objects import look, matching
from swarmpy.cli.kubectl.scope import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.targets import read_targets
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import say
from swarmpy.errors import Conflict
from swarmpy.kubernetes.encode.selectors import Wanted

app = verb()


@app.command(cls=Verb)
def scale(
    targets: TargetsArgument,
    replicas: Annotated[int, typer.Option(min=0, help="Desired number of replicas.")],
    current_replicas: Annotated[
        int,
        typer.Option(min=-1, help="Only scale if the current size is this.", show_default=False),
    ] = -1,
    namespace: NamespaceOption = DEFAULT_NAMESPACE,
    selector: SelectorOption = "",
) -> None:
    """Set the size of a deployment, replicaset, replicationcontroller or statefulset."""
    asked, wanted = read_targets(targets), Wanted(namespace, selector)
    with SyncClient.connect() as client:
        picture = look(client, asked, wanted)
        for kind, one in matching(picture, asked, wanted):
            name, now = one["metadata"]["name"], one["spec"].get("replicas")
            if current_replicas not in {-1, now}:
                raise Conflict(f"expected {current_replicas} replicas of {name}, found {now}")
            client.scale(one["metadata"]["uid"], replicas)
            say([f"{kind.resource}/{name} scaled"])
