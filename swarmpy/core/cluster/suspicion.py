"""The suspicion timer: how long a suspect has to refute the suspicion before it is declared dead.

A TCP connection distinguishes a crashed process from a paused one. The kernel refuses it at once if
nothing listens. For a stopped process it accepts the connection, which then gets no response, as
with a host that is down. So a member that refuses connections can be declared dead sooner, and an
unresponsive one gets time to resume.

One node whose own firewall rejects all connections must not turn another's pause into a death. The
short timeout therefore applies only on a node that was refused itself, and only if as many other
members were refused as it takes to confirm a suspicion.

Source: Lifeguard (arXiv 1707.00788) and hashicorp/memberlist. Neither uses refused connections.
"""

import math
from dataclasses import dataclass


def timeout_s(low_s: float, high_s: float, confirmed: int, needed: int) -> float:
    """Interpolate logarithmically from `high_s` (no confirmations) to `low_s` (`needed`
    of them).
    """
    if needed <= 0:
        return low_s
    fraction = math.log(confirmed + 1) / math.log(needed + 1)
    return max(low_s, high_s - (high_s - low_s) * fraction)


@dataclass(frozen=True, slots=True)
class SuspicionTimeouts:
    """The timeouts of a suspicion, in ascending order."""

    refused_s: float
    """Applies if enough members, including this node, had their connections refused."""
    silent_s: float
    """Applies if enough members confirm the suspicion."""
    high_s: float
    """Applies if no other member confirms the suspicion."""


class Suspicion:
    """The timer for one suspect. Its deadline can only move earlier."""

    __slots__ = ("_bounds", "_me", "_needed", "_refused", "_sources", "_started")

    def __init__(self, me: str, now: float, bounds: SuspicionTimeouts, needed: int) -> None:
        """`me` is this node's id. The suspicion starts with no sources, not even `me`."""
        assert bounds.refused_s <= bounds.silent_s <= bounds.high_s
        self._me = me
        self._bounds = bounds
        self._needed = needed
        self._started = now
        self._sources: set[str] = set()
        self._refused: set[str] = set()

    @property
    def confirmed(self) -> bool:
        """Whether the required number of other members, which may be zero, have confirmed it."""
        return len(self._sources) > self._needed

    @property
    def is_refused(self) -> bool:
        """Whether this node and the required number of other members were refused."""
        return self._me in self._refused and len(self._refused) > self._needed

    @property
    def deadline(self) -> float:
        bounds = self._bounds
        low_s = bounds.refused_s if self.is_refused else bounds.silent_s
        confirmed = max(0, len(self._sources) - 1)
        return self._started + timeout_s(low_s, bounds.high_s, confirmed, self._needed)

    def confirm(self, source: str, *, refused: bool = False) -> bool:
        """Add a confirmation. Return whether it may shorten the timeout and should be
        rebroadcast.
        """
        is_new = _add_source(self._sources, source, self._needed)
        if refused and (source == self._me or len(self._refused) <= self._needed):
            is_new |= source not in self._refused
            self._refused.add(source)
        return is_new

    def was_refused(self, source: str) -> bool:
        """Return whether this source reported a refused connection."""
        return source in self._refused


def _add_source(sources: set[str], source: str, needed: int) -> bool:
    """Add a source. Return False if it is a duplicate or there are enough already."""
    if source in sources or len(sources) > needed:
        return False
    sources.add(source)
    return True
