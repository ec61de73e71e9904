"""Matches client addresses against CIDR ranges."""

from collections.abc import Iterable
from functools import lru_cache
from ipaddress import (
    IPv4Address,
    IPv4Network,
    IPv6Address,
    IPv6Network,
    ip_address,
    ip_network,
)

from swarmpy.errors import InvalidInput


class AddressRanges:
    """A set of CIDR ranges or single addresses."""

    __slots__ = ("_networks",)

    def __init__(self, ranges: Iterable[str]) -> None:
        """Raises InvalidInput if a range is invalid."""
        self._networks = [_network(one) for one in ranges]

    def contains(self, client: str) -> bool:
        """Return whether any range contains the address. IPv4-mapped addresses count as IPv4."""
        address = _address(client)
        return any(address in network for network in self._networks)


def _network(text: str) -> IPv4Network | IPv6Network:
    try:
        return ip_network(text)
    except ValueError as error:
        raise InvalidInput(
            f"invalid address range {text!r} ({error}), expected a CIDR such as 10.0.0.0/8",
            remedy="correct it",
        ) from None


@lru_cache(maxsize=1024)
def _address(text: str) -> IPv4Address | IPv6Address:
    address = ip_address(text)
    return getattr(address, "ipv4_mapped", None) or address
