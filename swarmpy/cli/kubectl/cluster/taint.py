"""`kubectl taint`: add or remove node taints."""

from typing import Annotated

import typer

from swarmpy import SyncClient
from swarmpy.cli.kubectl.nodes import for_each_node
from swarmpy.cli.kubectl.verb import Verb, verb
from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.update.node_change import EFFECTS
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import Taint

app = verb()


@app.command(cls=Verb)
def taint(
    words: Annotated[list[str], typer.Argument(metavar="nodes NODE... KEY=VALUE:EFFECT")],
    _overwrite: Annotated[
        bool, typer.Option("--overwrite", help="No effect: a matching taint is always replaced.")
    ] = False,
) -> None:
    """Add or remove node taints.

    Example: taint nodes alpha dedicated=db:NoSchedule old-
    """
    nodes = [arg for arg in words if ":" not in arg and not arg.endswith("-")]
    if nodes[:1] and nodes[0] in {"node", "nodes", "no"}:
        nodes = nodes[1:]
    taints = [arg for arg in words if ":" in arg or arg.endswith("-")]
    if not nodes or not taints:
        raise InvalidInput(
            "expected nodes NODE... KEY=VALUE:EFFECT", remedy="use KEY- to remove a taint"
        )
    removed = [arg.rstrip("-").partition(":")[0] for arg in taints if arg.endswith("-")]
    added = [_parse_taint(arg) for arg in taints if not arg.endswith("-")]

    def change(client: SyncClient, node: Node) -> str:
        client.taint_node(node.id, add=added, remove=removed)
        return "tainted" if added else "untainted"

    for_each_node(nodes, change)


def _parse_taint(text: str) -> Taint:
    rest, _, effect = text.rpartition(":")
    key, _, value = rest.partition("=")
    if effect not in EFFECTS or not key:
        raise InvalidInput(
            f"invalid taint {text!r}: expected a key and one of the effects {', '.join(EFFECTS)}"
        )
    return Taint(key=key, value=value, effect=EFFECTS[effect])
