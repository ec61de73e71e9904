"""Shared code for the verbs that act on nodes."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.cli.output.table import say
from swarmpy.pb.objects_pb2 import Node

NodesArgument = Annotated[list[str], typer.Argument(metavar="NODE")]


def each_node(names: Sequence[str], do: Callable[[SyncClient, Node], str]) -> None:
    """Run `action` on each node and print its result after the node's name.

    Raises:
        NotFound: a node does not exist. The nodes before it have been processed.
    """
    with SyncClient.connect() as client:
        for name in names:
            node = client.node(name.removeprefix("node/").removeprefix("nodes/"))
            say([f"node/{node.description.hostname} {do(client, node)}"])


def node_verb(about: str, do: Callable[[SyncClient, Node], str]) -> typer.Typer:
    """Return the app for a verb whose only arguments are node names."""
    app = verb()

    @app.command(help=about, cls=Verb)
    def command(nodes: NodesArgument) -> None:
        each_node(nodes, do)

    return app
