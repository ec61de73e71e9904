"""What others answered, for as long as they said that it holds.

Source: RFC 2308 (names that do not exist), RFC 8767, 4 (a bound for any).
"""

from __future__ import annotations

from collections import OrderedDict
from dataclasses import dataclass
from typing import Final, TypeAlias

import dns.message
import dns.rcode
import dns.rdatatype
import dns.rrset

from swarmpy.interfaces import Clock

ENTRIES_MAX: Final = 2048
RECORDS_MAX: Final = 64
"""Of an answer that is kept."""
TTL_MAX_S: Final = 3600
NOTHING_MAX_S: Final = 300
"""How long it is kept that there is no such name, or no such record."""

Key: TypeAlias = tuple[str, int, bool]


@dataclass(frozen=True, slots=True)
class _Entry:
    message: dns.message.Message
    kept_at_s: float
    ttl_s: int


class Cache:
    """The answer that was longest of no use goes first."""

    def __init__(self, clock: Clock, entries_max: int = ENTRIES_MAX) -> None:
        self._clock = clock
        self._max = entries_max
        self._entries: OrderedDict[Key, _Entry] = OrderedDict()

    def __len__(self) -> int:
        return len(self._entries)

    def find(self, key: Key) -> dns.message.Message | None:
        """Return what was answered, with what is left of its time; None when that is over."""
        entry = self._entries.get(key)
        if entry is None:
            return None
        age_s = int(self._clock.monotonic() - entry.kept_at_s)
        if age_s >= entry.ttl_s:
            del self._entries[key]
            return None
        self._entries.move_to_end(key)
        return _older(entry.message, age_s)

    def keep(self, key: Key, message: dns.message.Message) -> None:
        """Keep an answer, unless it is an error, holds only now, or is very long."""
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
            return min(NOTHING_MAX_S, rrset.ttl, minimum_s)
    return 0


def _older(message: dns.message.Message, age_s: int) -> dns.message.Message:
    if not age_s:
        return message
    older = dns.message.Message(message.id)
    older.flags = message.flags
    older.set_rcode(message.rcode())
    for section in ("answer", "authority", "additional"):
        setattr(older, section, [_aged(rrset, age_s) for rrset in getattr(message, section)])
    return older


def _aged(rrset: dns.rrset.RRset, age_s: int) -> dns.rrset.RRset:
    return dns.rrset.from_rdata_list(rrset.name, max(0, rrset.ttl - age_s), list(rrset))
