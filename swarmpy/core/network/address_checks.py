"""Checks for addresses that NAT or a proxy makes ambiguous: those of nodes and of IPv6 clients."""

from collections.abc import Iterable

from swarmpy.core.model.events import node_display_name
from swarmpy.errors import WrongState
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import NODE_STATE_READY, PUBLISH_MODE_MESH


def require_own_nat_address(nodes: Iterable[Node], address: str, private_address: str) -> None:
    """Raise WrongState if a node on another host has tunnels at a joining node's NAT address."""
    for node in nodes if address else ():
        status, description = node.status, node.description
        is_in_use = (status.address, status.state) == (address, NODE_STATE_READY)
        is_same_host = any(private_address in one.addresses for one in description.subnets)
        if is_in_use and description.encryption and not is_same_host:
            raise WrongState(
                f"node {node_display_name(node)} already advertises {address}, and the tunnels "
                "between nodes need one address for each node",
                remedy="join with an --advertise-addr of this host's own, for example in a VPN "
                "that connects all nodes; the token is still valid",
            )


def hides_ipv6_clients(spec: ServiceSpec) -> bool:
    """Return whether a service has a port whose IPv6 clients would appear as a node."""
    return any(
        port.mode == PUBLISH_MODE_MESH
        and not (port.proxy_protocol or port.snat or port.address == "::1" or "." in port.address)
        for port in spec.endpoint.ports
    )
