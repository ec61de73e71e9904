"""By which node a client came, as a mark of its connection, in nft's own language. Pure.

A client that asked one node waits for that node's answer, wherever the task is. So a packet that
goes to the task's node, and its answer, carry the mark of the node at the other end, which names
the way there (`ways.py`).
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterator
from ipaddress import IPv4Address

from swarmpy.core.network.overlay import mac_of
from swarmpy.dataplane.nftables.commands import elements
from swarmpy.dataplane.nftables.skeleton import NODE_BITS, NODE_MARK, PUBLISHED_MARK


def mark_of(node: str, tunnel_mark: int = NODE_MARK) -> int:
    """Return the mark of a node, by its address, on the tunnel that has this mark bit."""
    return tunnel_mark | int(IPv4Address(node)) & NODE_BITS


def others(nodes: Collection[str], own: str) -> frozenset[str]:
    """Return the nodes that this one and they themselves can tell from all others."""
    held = Counter(map(mark_of, nodes))
    known = {node for node in nodes if held[mark_of(node)] == 1}
    return frozenset(known - {own}) if own in known else frozenset()


def from_nodes(old: Collection[str], new: Collection[str]) -> Iterator[str]:
    """Yield the commands after which what comes by these nodes goes back by them."""
    for verb, nodes in _changes(old, new):
        yield from elements(
            verb, "from_nodes", (f"{mac_of(one)} : {mark_of(one)}" for one in nodes)
        )


def to_nodes(old: Collection[str], new: Collection[str]) -> Iterator[str]:
    """Yield the commands after which clients go on to these nodes with their own addresses."""
    for verb, nodes in _changes(old, new):
        marks = (f"{one} : {mark_of(one) | PUBLISHED_MARK}" for one in nodes)
        yield from elements(verb, "to_nodes", marks)
        yield from elements(verb, "hairpin", (f"{one} . {one}" for one in nodes))


def _changes(old: Collection[str], new: Collection[str]) -> Iterator[tuple[str, list[str]]]:
    yield "delete", sorted(set(old) - set(new))
    yield "add", sorted(set(new) - set(old))
