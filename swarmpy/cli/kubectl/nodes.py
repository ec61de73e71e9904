"""Shared code for the verbs that act on nodes."""

from collections.abc import Callable, Sequence
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import write_lines
from swarmpy.pb.objects_pb2 import Node

NodesArgument = Annotated[list[str], typer.Argument(metavar="NODE")]


def for_each_node(names: Sequence[str], action: Callable[[SyncClient, Node], str]) -> None:
    """Run `action` on each node and print its result after the node's name.

    Raises:
        NotFound: a node does not exist. The nodes before it have been processed.
    """
    with SyncClient.connect() as client:
        for name in names:
            node = client.node(name.removeprefix("node/").removeprefix("nodes/"))
            write_lines([f"node/{node.description.hostname} {action(client, node)}"])


def node_verb(help_text: str, action: Callable[[SyncClient, Node], str]) -> typer.Typer:
    """Return the app for a verb whose only arguments are node names."""
    app = verb()

    @app.command(help=help_text, cls=Verb)
    def command(nodes: NodesArgument) -> None:
        for_each_node(nodes, action)

    return app
