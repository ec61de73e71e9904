"""Chooses which upstream of a pool gets a request."""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b
from typing import Generic, TypeVar

from swarmpy.ingress.worker.standing import Standing
from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    BALANCING_LEAST_CONNECTIONS,
    BALANCING_ROUND_ROBIN,
    Balancing,
)

One = TypeVar("One", bound=Standing)


class Choice(Generic[One]):
    """The upstreams of a pool, and who is next."""

    __slots__ = ("_balancing", "_drawn", "_in_flight_max", "_turn", "upstreams")

    def __init__(
        self,
        upstreams: Sequence[One],
        balancing: Balancing.ValueType,
        in_flight_max: int,
        seed: int,
    ) -> None:
        self.upstreams = upstreams
        self._balancing = balancing
        self._in_flight_max = in_flight_max
        self._drawn = seed % 65536 + 1
        self._turn = 0

    def next(self, now: float, client: str, avoid: Standing | None) -> One | None:
        """Return whom to ask, `avoid` only if nobody else is left; None: all have their fill."""
        if self._balancing:
            return self._best(self._usable(now, avoid), client)
        upstreams = self.upstreams
        count = len(upstreams)
        if count > 1 and avoid is None:
            # The usual case, without looking at everybody: two at random. Whatever a linear
            # congruential generator lacks, nobody will notice here.
            self._drawn = drawn = self._drawn * 75 % 65537
            first = drawn % count
            second = (first + 1 + drawn // count % (count - 1)) % count
            one, other = upstreams[first], upstreams[second]
            better = one if one.cost(now) <= other.cost(now) else other
            if self.is_usable(better, now):
                return better
        usable = self._usable(now, avoid)
        return min(usable, key=lambda each: each.cost(now)) if usable else None

    def failed(self, upstream: Standing, now: float) -> None:
        """Eject an upstream, unless half of the pool is gone already: all are better than few."""
        gone = sum(one.ejected_until > now for one in self.upstreams)
        if (gone + 1) * 2 <= len(self.upstreams):
            upstream.eject(now)

    def is_usable(self, one: Standing, now: float) -> bool:
        """Say whether it is well and has room."""
        return (
            one.ejected_until <= now
            and not one.is_unhealthy
            and one.in_flight < self._in_flight_max
        )

    def _usable(self, now: float, avoid: Standing | None) -> list[One]:
        """Return who can be asked; when nobody is well, whoever has room."""
        well = [one for one in self.upstreams if one is not avoid and self.is_usable(one, now)]
        if well:
            return well
        roomy = [one for one in self.upstreams if one.in_flight < self._in_flight_max]
        return [one for one in roomy if one is not avoid] or roomy

    def _best(self, usable: list[One], client: str) -> One | None:
        if not usable:
            return None
        self._turn += 1
        if self._balancing == BALANCING_ROUND_ROBIN:
            return usable[self._turn % len(usable)]
        if self._balancing == BALANCING_LEAST_CONNECTIONS:
            start = self._turn % len(usable)
            return min(usable[start:] + usable[:start], key=lambda one: one.in_flight)
        assert self._balancing == BALANCING_CLIENT_HASH
        return max(usable, key=lambda one: _affinity(client, one.id))


def _affinity(client: str, upstream_id: str) -> bytes:
    """Rendezvous hashing: when an upstream leaves, only its own clients move."""
    return blake2b(f"{client} {upstream_id}".encode(), digest_size=8).digest()
