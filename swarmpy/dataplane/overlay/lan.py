"""Lists the subnets that the host has routes to, apart from the swarm's own networks."""

import socket
import sys
from collections.abc import Collection
from ipaddress import (
    IPv4Interface,
    IPv4Network,
    IPv6Network,
    get_mixed_type_key,
    ip_network,
)
from operator import itemgetter
from typing import Final

import structlog

from swarmpy.core.allocator.subnets import overlap
from swarmpy.core.network.manual_endpoints import CONTAINER_BRIDGE
from swarmpy.core.network.overlay import ENGINE_BRIDGE, default_gateway, engine_bridge_name
from swarmpy.dataplane.overlay.namespace import inside
from swarmpy.dataplane.rtnetlink import Rtnetlink
from swarmpy.pb.objects_pb2 import NodeSubnet

log = structlog.get_logger()

PREFIX_MIN_BITS: Final = 12
"""Routes with a shorter prefix are ignored, like a default route: they locate no specific host.

A higher value reserves less of a large LAN. A lower one leaves no free subnets on a host whose VPN
routes 10.0.0.0/8.
"""
SUBNETS_MAX: Final = 256
"""Only the widest subnets are reported. A host that runs BGP may have a million routes."""
IPV6_LINK_LOCAL: Final = "fe80:"


def read_subnets(netns: str | None = None) -> list[NodeSubnet]:
    """Return the host's subnets. `netns` names a namespace other than this thread's. Blocks."""
    if sys.platform != "linux":
        return []
    try:
        with inside(netns), Rtnetlink() as netlink:
            names = dict(socket.if_nameindex())
            addresses = [(names.get(own.interface, ""), own.cidr) for own in netlink.addresses()]
            routes = [(names.get(index, ""), cidr) for index, cidr in netlink.main_routes()]
    except OSError as error:
        log.warning("subnets_not_read", error=str(error))
        return []
    return subnets_of(addresses, routes)


def read_interface_networks() -> list[IPv4Network | IPv6Network]:
    """Return the subnets that this host's interfaces are directly attached to. Blocks."""
    if sys.platform != "linux":
        return []
    try:
        with Rtnetlink() as netlink:
            cidrs = [address.cidr for address in netlink.addresses()]
    except OSError as error:
        log.warning("subnets_not_read", error=str(error))
        return []
    return [ip_network(cidr, strict=False) for cidr in cidrs]


def subnets_of(
    addresses: Collection[tuple[str, str]], routes: Collection[tuple[str, str]]
) -> list[NodeSubnet]:
    """Return the subnets of these addresses and routes, widest first, without nested ones.

    Both are (interface, CIDR). The interfaces of the swarm's own networks are omitted. Nested
    subnets of other container bridges come last: written Endpoints must not reach into them.
    """
    swarm_bridges = {name for name, address in addresses if is_swarm_bridge(name, address)}
    hosts = [(name, address.partition("/")[0]) for name, address in addresses]
    candidates = [
        (ip_network(cidr), name)
        for name, cidr in (*hosts, *routes)
        # Most entries are those of containers, so they are dropped before they are parsed.
        if name not in swarm_bridges and not cidr.startswith(IPV6_LINK_LOCAL)
    ]
    found: list[tuple[int, NodeSubnet]] = []
    nested = []
    for subnet, name in sorted(candidates, key=lambda pair: (get_mixed_type_key(pair[0]), pair[1])):
        is_nested = bool(found) and overlap(found[-1][1].subnet, str(subnet))
        if not _is_relevant(subnet):
            continue
        if is_nested:
            nested.append((subnet, name))
        else:
            found.append((subnet.prefixlen, NodeSubnet(subnet=str(subnet), interface=name)))
    found.sort(key=itemgetter(0))
    subnets = [entry for _, entry in found[:SUBNETS_MAX]]
    subnets += (
        NodeSubnet(subnet=str(subnet), interface=name)
        for subnet, name in nested
        if CONTAINER_BRIDGE.fullmatch(name) and subnet.num_addresses > 1
    )
    own = sorted({IPv4Interface(address).ip for _, address in addresses if ":" not in address})
    for entry in subnets:
        subnet = ip_network(entry.subnet)
        entry.addresses.extend(str(address) for address in own if address in subnet)
    return subnets


def is_swarm_bridge(interface: str, address: str) -> bool:
    """Return whether a bridge belongs to a swarm network.

    An engine bridge is recognized by SwarmPy's default gateway, which differs from the engine's.
    If its network has another gateway, it is recognized by its name.
    """
    if interface.startswith("swb"):
        return True
    if not ENGINE_BRIDGE.fullmatch(interface) or ":" in address:
        return False
    parsed = IPv4Interface(address)
    has_default_gateway = str(parsed.ip) == default_gateway(str(parsed.network))
    return has_default_gateway or interface == engine_bridge_name(address)


def _is_relevant(subnet: IPv4Network | IPv6Network) -> bool:
    is_special = subnet.is_loopback or subnet.is_link_local or subnet.is_multicast
    return subnet.prefixlen >= PREFIX_MIN_BITS and not is_special
