"""What nodes have ways to without the swarm: a network that overlaps with it hides it from them."""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.allocator.subnets import overlap
from swarmpy.core.model.events import node_name
from swarmpy.pb.objects_pb2 import Network, Node

ANOTHER_SUBNET = "remove the network, and let it get another subnet"
"""What helps when a network has what a node has for itself."""


def held_by(nodes: Iterable[Node]) -> set[str]:
    """Return the IPv4 subnets, CIDR, that no network may get from a pool."""
    ways = (way.subnet for node in nodes for way in node.description.subnets)
    return {subnet for subnet in ways if ":" not in subnet}


def hidden_by(subnet: str, nodes: Iterable[Node]) -> list[str]:
    """Return what a subnet would hide, in words: "node h1 has 10.0.0.0/24 at eth0"."""
    return [
        f"node {node_name(node, node.id)} has {way.subnet} at {way.interface}"
        for node in nodes
        for way in node.description.subnets
        if overlap(way.subnet, subnet)
    ]


def clashes(networks: Iterable[Network], nodes: Iterable[Node]) -> list[str]:
    """Return a sentence for each way of a node that one of these networks hides."""
    nodes = list(nodes)
    return [
        f"network {network.spec.name} has {subnet}, but {hidden}"
        for network in networks
        for subnet in filter(None, (network.subnet, network.ipv6_subnet))
        for hidden in hidden_by(subnet, nodes)
    ]
