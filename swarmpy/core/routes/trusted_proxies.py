"""Finds the client's address and scheme in the X-Forwarded-* headers of a trusted HTTP proxy.

Each proxy appends its peer to X-Forwarded-For, and the client can write anything before that. So
the list is read from the right, and the first address that is not a trusted proxy is the client.
"""

import re
from collections.abc import Iterable
from functools import lru_cache
from ipaddress import ip_address
from typing import Final

from swarmpy.core.routes.forward_auth import fold
from swarmpy.core.routes.headers import Forwarded, HopHeaders
from swarmpy.core.routes.ranges import AddressRanges
from swarmpy.core.routes.request import Request

HOPS_MAX: Final = 16
"""Entries further to the left are not read."""
CACHE_SIZE: Final = 4096
_ENTRY: Final = re.compile(
    rb"([0-9.]{7,15})(?::\d{1,5})?|\[([0-9a-f:.]{2,45})\](?::\d{1,5})?|([0-9a-f:.]{2,45})",
    re.IGNORECASE,
)
"""An address with an optional port. An IPv6 zone is not accepted, because it can be any text."""
_IS_TLS: Final = {b"http": False, b"ws": False, b"https": True, b"wss": True}


class TrustedProxies:
    """The address ranges of the HTTP proxies in front of the ingress."""

    __slots__ = ("_cache", "_ranges")

    def __init__(self, ranges: Iterable[str]) -> None:
        """Raises InvalidInput if a range is invalid."""
        self._ranges = AddressRanges(ranges)
        self._cache: dict[str, bool] = {}

    def resolve(self, peer: Forwarded, hop: HopHeaders) -> Forwarded:
        """Return the details of the original client, or `peer` unless it is a trusted proxy.

        The host is always the Host header, and the port follows from it. Most proxies pass the
        client's own X-Forwarded-Host, X-Forwarded-Port and Forwarded on unchecked.
        """
        if not (hop.forwarded_for or hop.forwarded_proto) or not self.contains(peer.client):
            return peer
        client, hops = peer.client, 0
        for entry in reversed(hop.forwarded_for.rsplit(b",", HOPS_MAX)):
            address = _address(entry.strip(b" \t"))
            if not address:
                break
            client, hops = address, hops + 1
            if not self.contains(address):
                break
        # Some proxies append to X-Forwarded-Proto as well, and others replace or keep it.
        schemes = hop.forwarded_proto.split(b",")
        scheme = schemes[max(0, len(schemes) - max(hops, 1))].strip(b" \t").lower()
        is_tls = _IS_TLS.get(scheme, peer.is_tls)
        port = _port(hop.authority) or (443 if is_tls else 80)
        forwarded = Forwarded(client, 0 if hops else peer.client_port, port, is_tls=is_tls)
        forwarded.is_proxied = True
        return forwarded

    def contains(self, address: str) -> bool:
        """Return whether the address is that of a trusted proxy."""
        is_trusted = self._cache.get(address)
        if is_trusted is None:
            if len(self._cache) >= CACHE_SIZE:
                self._cache.clear()
            is_trusted = self._cache[address] = self._ranges.contains(address)
        return is_trusted


class TrustedHeaders:
    """The identity headers that a route accepts from a trusted proxy, and from no other client."""

    __slots__ = ("_folded", "_names")

    def __init__(self, names: Iterable[str]) -> None:
        self._names = frozenset([name.lower().encode() for name in names])
        self._folded = frozenset([fold(name) for name in self._names])

    def apply(self, request: Request, *, is_trusted: bool) -> None:
        """Remove every spelling of these headers, except a trusted proxy's exact one."""
        lines = request.lines.split(b"\r\n")
        kept = [line for line in lines if fold(_name(line)) not in self._folded]
        if is_trusted:
            lines += request.headers.hop.identity_lines
            kept += [line for line in lines if _name(line) in self._names]
        request.lines = b"\r\n".join(kept)


def _name(line: bytes) -> bytes:
    return line.partition(b":")[0].lower()


def _address(entry: bytes) -> str:
    """Return the canonical address in an entry of X-Forwarded-For, or "" if it is invalid."""
    found = _ENTRY.fullmatch(entry)
    return "" if found is None else _canonical(found[1] or found[2] or found[3])


@lru_cache(CACHE_SIZE)
def _canonical(text: bytes) -> str:
    try:
        address = ip_address(text.decode())
    except ValueError:
        return ""
    return str(getattr(address, "ipv4_mapped", None) or address)


def _port(authority: bytes) -> int:
    """Return the port in a Host header, or 0."""
    _, colon, digits = authority.rpartition(b":")
    is_port = colon and digits.isdigit() and len(digits) <= 5 and int(digits) <= 65535
    return int(digits) if is_port else 0
