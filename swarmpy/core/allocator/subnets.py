"""Allocates each network a subnet that overlaps with no other in the swarm."""

import ipaddress
from collections.abc import Iterable, Sequence

from swarmpy.core.model.actions import Action, AllocateSubnet
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.network.dual_stack import ipv6_subnet_of
from swarmpy.core.network.overlay import needs_subnet
from swarmpy.pb.objects_pb2 import EVENT_LEVEL_WARNING, Event, Network
from swarmpy.pb.specs_pb2 import NetworkSpec

DEFAULT_POOLS = ("10.48.0.0/12",)
"""Avoids the default ranges of clouds, Kubernetes and Docker: AWS 172.31/16, Azure 10.0/16,
Google Cloud 10.128/9; Kubernetes 10.96/12, 10.244/16, k3s 10.42/15; Docker 172.17/16 to
172.31/16, Docker Swarm 10.0/8 from the bottom; Podman 10.88/15.
"""
SUBNET_PREFIX_LENGTH = 24
"""A subnet from a pool is a /24, which holds 253 tasks. A smaller pool is a single subnet."""


def allocate_subnets(
    networks: Iterable[Network], pools: Sequence[str], held: Iterable[str] = ()
) -> list[Action]:
    """Return a subnet allocation, or a warning event, for each network without a subnet.

    `held` are subnets in use outside any network: by the containers of a removed network, or by
    nodes
    for other purposes. A network that requests a subnet gets exactly that one, or none while it
    overlaps with another.
    """
    all_networks = list(networks)
    waiting = [network for network in all_networks if not network.subnet and needs_subnet(network)]
    if not waiting:
        return []
    taken = [
        ipaddress.IPv4Network(subnet)
        for subnet in (*(network.subnet for network in all_networks), *held)
        if subnet
    ]
    actions: list[Action] = []
    for network in sorted(waiting, key=lambda network: not network.spec.subnet):
        subnet = (
            _requested_subnet(network, taken)
            if network.spec.subnet
            else _next_free_subnet(pools, taken)
        )
        if subnet is None:
            actions.append(RecordEvent(_no_subnet_event(network, pools)))
        else:
            taken.append(subnet)
            actions.append(AllocateSubnet(network.id, str(subnet), ipv6_subnet_of(network)))
    return actions


def clashing_network(spec: NetworkSpec, networks: Iterable[Network]) -> Network | None:
    """Return the first other network whose allocated or requested subnet overlaps with `spec`."""
    others = (network for network in networks if network.spec.name != spec.name)
    return next((network for network in others if overlap_of(spec, network)), None)


def overlap_of(spec: NetworkSpec, network: Network) -> tuple[str, str] | None:
    """Return (subnet of `spec`, subnet of `network`) for the first overlap, or None."""
    pairs = (
        (spec.subnet, network.subnet or network.spec.subnet),
        (spec.ipv6_subnet, network.ipv6_subnet or network.spec.ipv6_subnet),
    )
    for requested, held in pairs:
        if requested and held and overlap(requested, held):
            return requested, held
    return None


def overlap(subnet: str, other: str) -> bool:
    """Return whether two subnets overlap."""
    first, second = ipaddress.ip_network(subnet), ipaddress.ip_network(other)
    return first.version == second.version and first.overlaps(second)


def no_subnet_message(network: Network, pools: Sequence[str]) -> str:
    """Return a message that explains why the network has no subnet."""
    if network.spec.subnet:
        return (
            f"network {network.spec.name} has no subnet: {network.spec.subnet} overlaps with "
            "a subnet that is in use"
        )
    return (
        f"network {network.spec.name} has no subnet: every /{SUBNET_PREFIX_LENGTH} of "
        f"{', '.join(pools or DEFAULT_POOLS)} is in use by a network or a node"
    )


def _requested_subnet(
    network: Network, taken: Sequence[ipaddress.IPv4Network]
) -> ipaddress.IPv4Network | None:
    requested = ipaddress.IPv4Network(network.spec.subnet)
    return None if any(requested.overlaps(other) for other in taken) else requested


def _next_free_subnet(
    pools: Sequence[str], taken: Sequence[ipaddress.IPv4Network]
) -> ipaddress.IPv4Network | None:
    """Return the lowest free subnet of the first pool that has one."""
    spans = sorted((int(net.network_address), int(net.broadcast_address)) for net in taken)
    for text in pools or DEFAULT_POOLS:
        pool = ipaddress.IPv4Network(text)
        bits = max(pool.prefixlen, SUBNET_PREFIX_LENGTH)
        size = 1 << (32 - bits)
        first = int(pool.network_address)
        for low, high in spans:
            if low >= first + size:
                break
            if high >= first:
                first = -(-(high + 1) // size) * size
        if first + size - 1 <= int(pool.broadcast_address):
            return ipaddress.IPv4Network((first, bits))
    return None


def _no_subnet_event(network: Network, pools: Sequence[str]) -> Event:
    return Event(
        level=EVENT_LEVEL_WARNING,
        kind="network",
        object_id=network.id,
        object_name=network.spec.name,
        reason="NoSubnet",
        message=no_subnet_message(network, pools),
    )
