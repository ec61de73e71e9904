"""Dual-stack addressing: an IPv6 address has the same offset in its subnet as the IPv4 one.

IPv6 addresses therefore need not be allocated, distributed or stored. 10.20.0.7 in 10.20.0.0/24
maps to fd00:5::7 in fd00:5::/64, whether it belongs to a task, a VIP or the gateway.
"""

from __future__ import annotations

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


def twin_in(address: str, subnet: str, ipv6_subnet: str) -> str:
    """Return the IPv6 address that corresponds to `address` in `subnet`."""
    distance = int(IPv4Address(address)) - int(IPv4Network(subnet).network_address)
    return str(IPv6Network(ipv6_subnet).network_address + distance)


@dataclass(frozen=True)
class DualStack:
    """Maps addresses between the IPv4 and IPv6 subnets of a node's dual-stack networks."""

    subnets: tuple[tuple[str, str], ...] = ()
    """Pairs of IPv4 and IPv6 subnets, in CIDR notation."""

    @classmethod
    def of(cls, networks: Iterable[Network]) -> DualStack:
        found = ((row.subnet, row.ipv6_subnet) for row in networks if row.subnet)
        return cls(tuple(sorted(pair for pair in found if pair[1])))

    @cached_property
    def _spans(self) -> tuple[tuple[IPv4Network, IPv6Network], ...]:
        return tuple((IPv4Network(subnet), IPv6Network(other)) for subnet, other in self.subnets)

    def ipv6(self, address: str) -> str:
        """Return the IPv6 address that corresponds to an IPv4 address, or "" if none."""
        known = IPv4Address(address)
        for subnet, other in self._spans:
            if known in subnet:
                return str(other[int(known) - int(subnet.network_address)])
        return ""

    def ipv4(self, address: str) -> str:
        """Return the IPv4 address that corresponds to an IPv6 address, or "" if none."""
        known = IPv6Address(address)
        for subnet, other in self._spans:
            distance = int(known) - int(other.network_address)
            if 0 <= distance < subnet.num_addresses:
                return str(subnet[distance])
        return ""

    def subnets_of(self, subnet: str) -> list[str]:
        """Return the IPv6 CIDRs that correspond to the addresses in an IPv4 subnet."""
        asked = IPv4Network(subnet)
        if not asked.prefixlen:
            return ["::/0"]
        found: list[str] = []
        for own, other in self._spans:
            if own.subnet_of(asked):
                found.append(str(other))
            elif asked.subnet_of(own):
                first = self.ipv6(str(asked.network_address))
                found.append(f"{first}/{IPV6_BITS - asked.max_prefixlen + asked.prefixlen}")
        return found

    def guarded(self, guard: Guard) -> Guard:
        """Return a compiled network policy with the corresponding IPv6 addresses added."""
        if not self.subnets:
            return guard
        both = Guard()
        both.CopyFrom(guard)
        both.addresses.extend(filter(None, map(self.ipv6, guard.addresses)))
        for opening in (*both.ingress, *both.egress):
            opening.subnets.extend(
                [ipv6 for subnet in opening.subnets for ipv6 in self.subnets_of(subnet)]
            )
        return both
