"""Ranges of addresses that a client is in, or not."""

from __future__ import annotations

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


class Ranges:
    """Some ranges; a single address is one, too."""

    __slots__ = ("_networks",)

    def __init__(self, ranges: Iterable[str]) -> None:
        """Raises InvalidInput: one is no range; the message says which."""
        self._networks = [_network(one) for one in ranges]

    def hold(self, client: str) -> bool:
        """Say whether one of them holds an address. IPv4 within IPv6 is IPv4."""
        address = _address(client)
        return any(address in network for network in self._networks)


def _network(text: str) -> IPv4Network | IPv6Network:
    try:
        return ip_network(text)
    except ValueError as error:
        raise InvalidInput(
            f"{text!r} is no range of addresses ({error}), expected one like 10.0.0.0/8",
            remedy="correct it",
        ) from None


@lru_cache(maxsize=1024)
def _address(text: str) -> IPv4Address | IPv6Address:
    address = ip_address(text)
    return getattr(address, "ipv4_mapped", None) or address
