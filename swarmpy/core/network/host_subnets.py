"""Detects overlaps between swarm networks and the subnets that hosts already have routes to.

An overlapping network makes such a subnet unreachable from the node.
"""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.allocator.subnets import overlap
from swarmpy.core.model.events import node_name
from swarmpy.pb.objects_pb2 import Network, Node

ANOTHER_SUBNET = "remove the network and create it again with a different subnet"
"""The remedy for a network that overlaps a host subnet."""


def held_by(nodes: Iterable[Node]) -> set[str]:
    """Return the hosts' IPv4 subnets (CIDR), which must not be allocated to networks."""
    ways = (way.subnet for node in nodes for way in node.description.subnets)
    return {subnet for subnet in ways if ":" not in subnet}


def hidden_by(subnet: str, nodes: Iterable[Node]) -> list[str]:
    """Describe each host subnet that overlaps `subnet`: "node h1 has 10.0.0.0/24 on eth0"."""
    return [
        f"node {node_name(node, node.id)} has {way.subnet} on {way.interface}"
        for node in nodes
        for way in node.description.subnets
        if overlap(way.subnet, subnet)
    ]


def clashes(networks: Iterable[Network], nodes: Iterable[Node]) -> list[str]:
    """Return a message for each overlap between these networks and a host subnet."""
    nodes = list(nodes)
    return [
        f"network {network.spec.name} has {subnet}, but {hidden}"
        for network in networks
        for subnet in filter(None, (network.subnet, network.ipv6_subnet))
        for hidden in hidden_by(subnet, nodes)
    ]
