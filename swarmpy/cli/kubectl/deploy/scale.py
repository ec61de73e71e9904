"""`kubectl scale`: set the number of replicas of a workload."""

from dataclasses import replace
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import YesOption
from swarmpy.cli.guard import Guard
from swarmpy.cli.kubectl.flags import (
    DEFAULT_NAMESPACE,
    NamespaceOption,
    SelectorOption,
    TargetsArgument,
)
from swarmpy.cli.kubectl.objects import fetch_snapshot, parse_targets, select_objects
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output import time
from swarmpy.cli.output.table import write_lines
from swarmpy.errors import Conflict
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.selectors import Selection
from swarmpy.kubernetes.update.prepare import WriteOptions
from swarmpy.kubernetes.update.resource import ResourcePath
from swarmpy.kubernetes.update.writer import Writer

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
    yes: YesOption = False,
) -> None:
    """Set the size of a deployment, replicaset, replicationcontroller or statefulset."""
    parsed_targets, selection = parse_targets(targets), Selection(namespace, selector)
    with SyncClient.connect() as client:
        cache = fetch_snapshot(client, parsed_targets, selection)

        def scale_one(target: tuple[ResourceType, Object]) -> None:
            kind, obj = target
            name, actual = obj["metadata"]["name"], obj["spec"].get("replicas")
            if current_replicas not in {-1, actual}:
                raise Conflict(f"expected {current_replicas} replicas of {name}, found {actual}")
            resource = replace(ResourcePath.of(kind, obj), uid=obj["metadata"]["uid"])
            writer = Writer(client.client, resource, WriteOptions(), time.now_ms() / 1000)
            client.run(writer.scale(lambda scale: scale | {"spec": {"replicas": replicas}}))

        found = select_objects(cache, parsed_targets, selection)
        for (kind, obj), _ in Guard(yes=yes).each(scale_one, found):
            write_lines([f"{kind.resource}/{obj['metadata']['name']} scaled"])
