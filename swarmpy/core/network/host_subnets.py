"""Detects overlaps between swarm networks and the subnets that hosts already have routes to.

An overlapping network makes such a subnet unreachable from the node.
"""

from collections.abc import Iterable

from swarmpy.core.allocator.subnets import overlap
from swarmpy.core.model.events import node_name
from swarmpy.pb.objects_pb2 import Network, Node

SUBNET_OVERLAP_REMEDY = "remove the network and create it again with a different subnet"
"""The remedy for a network that overlaps a host subnet."""


def reserved_subnets(nodes: Iterable[Node]) -> set[str]:
    """Return the hosts' IPv4 subnets (CIDR), which must not be allocated to networks."""
    subnets = (route.subnet for node in nodes for route in node.description.subnets)
    return {subnet for subnet in subnets if ":" not in subnet}


def describe_overlaps(subnet: str, nodes: Iterable[Node]) -> list[str]:
    """Describe each host subnet that overlaps `subnet`: "node h1 has 10.0.0.0/24 on eth0"."""
    return [
        f"node {node_name(node, node.id)} has {route.subnet} on {route.interface}"
        for node in nodes
        for route in node.description.subnets
        if overlap(route.subnet, subnet)
    ]


def subnet_conflicts(networks: Iterable[Network], nodes: Iterable[Node]) -> list[str]:
    """Return a message for each overlap between these networks and a host subnet."""
    nodes = list(nodes)
    return [
        f"network {network.spec.name} has {subnet}, but {description}"
        for network in networks
        for subnet in filter(None, (network.subnet, network.ipv6_subnet))
        for description in describe_overlaps(subnet, nodes)
    ]
