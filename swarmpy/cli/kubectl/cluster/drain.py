"""`kubectl drain`: evict all pods from nodes, as fast as disruption budgets allow."""

from __future__ import annotations

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.flags.base import DEFAULT_TIMEOUT
from swarmpy.cli.flags.parse import duration_s
from swarmpy.cli.kubectl.nodes import NodesArgument, for_each_node
from swarmpy.cli.kubectl.objects import wait_until
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.prompts import confirm_drain
from swarmpy.client.picture import Picture
from swarmpy.core.model.task import is_live
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN

app = verb()


@app.command(cls=Verb)
def drain(
    nodes: NodesArgument,
    local_data: Annotated[
        bool,
        typer.Option(
            "--force",
            "--delete-emptydir-data",
            "--delete-local-data",
            help="Drain a node even if it has local data that cannot move.",
        ),
    ] = False,
    _daemon_sets: Annotated[
        bool,
        typer.Option(
            "--ignore-daemonsets",
            help="No effect: DaemonSet pods are always evicted and return automatically.",
        ),
    ] = False,
    timeout: Annotated[
        float, typer.Option(parser=duration_s, metavar="DURATION", help="How long to wait.")
    ] = DEFAULT_TIMEOUT,  # type: ignore[assignment]  # typer parses defaults as well
) -> None:
    """Mark nodes as unschedulable, evict their pods and wait until they are empty."""

    def drain_node(client: SyncClient, node: Node) -> str:
        confirm_drain(client, [node.id], force=local_data)
        client.update_node(node.id, availability=AVAILABILITY_DRAIN)

        def is_empty(now: Picture) -> bool:
            return not any(task.node_id == node.id and is_live(task) for task in now.tasks.values())

        description = f"{node.description.hostname} drained"
        wait_until(client, ("tasks",), is_empty, timeout_s=timeout, description=description)
        return "drained"

    for_each_node(nodes, drain_node)
