"""Dual-stack addressing: an IPv6 address has the same offset in its subnet as the IPv4 one.

IPv6 addresses therefore need not be allocated, distributed or stored. 10.20.0.7 in 10.20.0.0/24
maps to fd00:5::7 in fd00:5::/64, whether it belongs to a task, a VIP or the gateway.
"""

from collections.abc import Iterable
from dataclasses import dataclass
from functools import cached_property
from hashlib import sha256
from ipaddress import IPv4Address, IPv4Network, IPv6Address, IPv6Network
from typing import Final

from swarmpy.pb.dispatcher_pb2 import Guard
from swarmpy.pb.objects_pb2 import Network
from swarmpy.pb.specs_pb2 import NetworkSpec

BITS_MIN: Final = 32
"""Minimum prefix length of a requested IPv6 subnet."""
IPV6_BITS: Final = 128
MTU_MIN_BYTES: Final = 1280
"""Source: RFC 8200, 5."""


def has_ipv6(spec: NetworkSpec) -> bool:
    """Return whether the containers on a network also get IPv6 addresses."""
    return spec.ipv6 or bool(spec.ipv6_subnet)


def ipv6_subnet_of(network: Network) -> str:
    """Return the IPv6 subnet for a network, or "" if it has no IPv6.

    Unless the spec requests one, it is a unique local subnet whose global ID is derived from the
    network's unique id. Source: RFC 4193, 3.2.2.
    """
    if not has_ipv6(network.spec):
        return ""
    if network.spec.ipv6_subnet:
        return str(IPv6Network(network.spec.ipv6_subnet))
    first = bytes((0xFD, *sha256(network.id.encode()).digest()[:5]))
    return f"{IPv6Address(first.ljust(16, bytes(1)))}/64"


def ipv6_counterpart(address: str, subnet: str, ipv6_subnet: str) -> str:
    """Return the IPv6 address that corresponds to `address` in `subnet`."""
    offset = int(IPv4Address(address)) - int(IPv4Network(subnet).network_address)
    return str(IPv6Network(ipv6_subnet).network_address + offset)


@dataclass(frozen=True)
class DualStack:
    """Maps addresses between the IPv4 and IPv6 subnets of a node's dual-stack networks."""

    subnets: tuple[tuple[str, str], ...] = ()
    """Pairs of IPv4 and IPv6 subnets, in CIDR notation."""

    @classmethod
    def of(cls, networks: Iterable[Network]) -> DualStack:
        found = ((network.subnet, network.ipv6_subnet) for network in networks if network.subnet)
        return cls(tuple(sorted(pair for pair in found if pair[1])))

    @cached_property
    def _pairs(self) -> tuple[tuple[IPv4Network, IPv6Network], ...]:
        return tuple(
            (IPv4Network(subnet), IPv6Network(ipv6_subnet)) for subnet, ipv6_subnet in self.subnets
        )

    def ipv6(self, address: str) -> str:
        """Return the IPv6 address that corresponds to an IPv4 address, or "" if none."""
        parsed = IPv4Address(address)
        for subnet, ipv6_subnet in self._pairs:
            if parsed in subnet:
                return str(ipv6_subnet[int(parsed) - int(subnet.network_address)])
        return ""

    def ipv4(self, address: str) -> str:
        """Return the IPv4 address that corresponds to an IPv6 address, or "" if none."""
        parsed = IPv6Address(address)
        for subnet, ipv6_subnet in self._pairs:
            offset = int(parsed) - int(ipv6_subnet.network_address)
            if 0 <= offset < subnet.num_addresses:
                return str(subnet[offset])
        return ""

    def subnets_of(self, subnet: str) -> list[str]:
        """Return the IPv6 CIDRs that correspond to the addresses in an IPv4 subnet."""
        requested = IPv4Network(subnet)
        if not requested.prefixlen:
            return ["::/0"]
        found: list[str] = []
        for ipv4_subnet, ipv6_subnet in self._pairs:
            if ipv4_subnet.subnet_of(requested):
                found.append(str(ipv6_subnet))
            elif requested.subnet_of(ipv4_subnet):
                first = self.ipv6(str(requested.network_address))
                found.append(f"{first}/{IPV6_BITS - requested.max_prefixlen + requested.prefixlen}")
        return found

    def extend_guard(self, guard: Guard) -> Guard:
        """Return a compiled network policy with the corresponding IPv6 addresses added."""
        if not self.subnets:
            return guard
        extended = Guard()
        extended.CopyFrom(guard)
        extended.addresses.extend(filter(None, map(self.ipv6, guard.addresses)))
        for opening in (*extended.ingress, *extended.egress):
            opening.subnets.extend(
                [ipv6 for subnet in opening.subnets for ipv6 in self.subnets_of(subnet)]
            )
        return extended
