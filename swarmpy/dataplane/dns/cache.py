"""Caches upstream DNS responses until their TTL expires.

Source: RFC 2308 (negative caching), RFC 8767, 4 (maximum TTL).
"""

from collections import OrderedDict
from dataclasses import dataclass
from typing import Final

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from swarmpy.interfaces import Clock

ENTRIES_MAX: Final = 2048
RECORDS_MAX: Final = 64
"""Responses with more answer records are not cached."""
TTL_MAX_S: Final = 3600
NEGATIVE_TTL_MAX_S: Final = 300
"""Maximum TTL of a negative response (NXDOMAIN or NODATA)."""

type Key = tuple[str, int, bool]


@dataclass(frozen=True, slots=True)
class _Entry:
    message: dns.message.Message
    cached_at_s: float
    ttl_s: int


class Cache:
    """An LRU cache of DNS responses."""

    def __init__(self, clock: Clock, entries_max: int = ENTRIES_MAX) -> None:
        self._clock = clock
        self._max = entries_max
        self._entries: OrderedDict[Key, _Entry] = OrderedDict()

    def __len__(self) -> int:
        return len(self._entries)

    def get(self, key: Key) -> dns.message.Message | None:
        """Return a cached response with its remaining TTL, or None if it is missing or expired."""
        entry = self._entries.get(key)
        if entry is None:
            return None
        age_s = int(self._clock.monotonic() - entry.cached_at_s)
        if age_s >= entry.ttl_s:
            del self._entries[key]
            return None
        self._entries.move_to_end(key)
        return _aged_message(entry.message, age_s)

    def put(self, key: Key, message: dns.message.Message) -> None:
        """Cache a response, unless it is an error, has a TTL of 0, or is very large."""
        ttl_s = _ttl_s(message)
        if not ttl_s or sum(map(len, message.answer)) > RECORDS_MAX:
            return
        self._entries[key] = _Entry(message, self._clock.monotonic(), ttl_s)
        self._entries.move_to_end(key)
        while len(self._entries) > self._max:
            self._entries.popitem(last=False)


def _ttl_s(message: dns.message.Message) -> int:
    if message.rcode() == dns.rcode.NOERROR and message.answer:
        return min(TTL_MAX_S, *(rrset.ttl for rrset in message.answer))
    if message.rcode() not in (dns.rcode.NOERROR, dns.rcode.NXDOMAIN):
        return 0
    for rrset in message.authority:
        if rrset.rdtype == dns.rdatatype.SOA:
            minimum_s = int(rrset[0].minimum)
            return min(NEGATIVE_TTL_MAX_S, rrset.ttl, minimum_s)
    return 0


def _aged_message(message: dns.message.Message, age_s: int) -> dns.message.Message:
    if not age_s:
        return message
    older = dns.message.Message(message.id)
    older.flags = message.flags
    older.set_rcode(message.rcode())
    for section in ("answer", "authority", "additional"):
        setattr(older, section, [_aged_rrset(rrset, age_s) for rrset in getattr(message, section)])
    return older


def _aged_rrset(rrset: dns.rrset.RRset, age_s: int) -> dns.rrset.RRset:
    return dns.rrset.from_rdata_list(rrset.name, max(0, rrset.ttl - age_s), list(rrset))
