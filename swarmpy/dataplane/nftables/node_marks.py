"""Generates the nft commands that mark a connection with the node at the other end. Pure.

A client expects the reply from the node that it connected to, wherever the task runs. Packets to
the task's node, and their replies, therefore carry a mark that identifies the other node and
selects the route to it (`tunnel_routes.py`).
"""

from collections import Counter
from collections.abc import Collection, Iterator

from swarmpy.core.network.overlay import mac_of, short_address
from swarmpy.dataplane.nftables.commands import elements
from swarmpy.dataplane.nftables.skeleton import NODE_BITS, NODE_MARK, PUBLISHED_MARK


def mark_of(node: str, tunnel_mark: int = NODE_MARK) -> int:
    """Return the mark for a node address on the tunnel that uses this mark bit."""
    return tunnel_mark | int.from_bytes(short_address(node)) & NODE_BITS


def uniquely_marked_peers(nodes: Collection[str], own: str) -> frozenset[str]:
    """Return the other nodes whose marks are unique; none if this node's own mark is not."""
    counts = Counter(map(mark_of, nodes))
    unique = {node for node in nodes if counts[mark_of(node)] == 1}
    return frozenset(unique - {own}) if own in unique else frozenset()


def from_nodes(old: Collection[str], new: Collection[str]) -> Iterator[str]:
    """Yield the commands that route replies back through the node that sent the request."""
    for verb, nodes in _changes(old, new):
        yield from elements(
            verb, "from_nodes", (f"{mac_of(node)} : {mark_of(node)}" for node in nodes)
        )


def to_nodes(old: Collection[str], new: Collection[str]) -> Iterator[str]:
    """Yield the commands that tunnel traffic to these nodes with client addresses preserved."""
    for verb, nodes in _changes(old, new):
        marks = (f"{node} : {mark_of(node) | PUBLISHED_MARK}" for node in nodes)
        yield from elements(verb, "to_nodes", marks)
        yield from elements(verb, "hairpin", (f"{node} . {node}" for node in nodes))


def _changes(old: Collection[str], new: Collection[str]) -> Iterator[tuple[str, list[str]]]:
    yield "delete", sorted(set(old) - set(new))
    yield "add", sorted(set(new) - set(old))
