"""Chooses which upstream of a pool gets a request.

How one upstream does, as seen by one router: the smaller its cost, the sooner it is chosen.
"""

from __future__ import annotations

from collections.abc import Sequence
from hashlib import blake2b
from typing import Final, Generic, TypeVar

from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    BALANCING_LEAST_CONNECTIONS,
    BALANCING_ROUND_ROBIN,
    Balancing,
)

FIRST_GUESS_S: Final = 0.001
"""Of whom nothing is known: somebody new is tried at once, but not by everybody."""
MEMORY_S: Final = 10.0
"""After this long without an answer a latency counts half, so that who was slow is tried again."""
FAILURE_S: Final = 1.0
"""What a failed request counts as, at least: an error that comes fast is no good answer."""
GATEWAY_ERRORS_MAX: Final = 5
REFUSALS_MAX: Final = 3
EJECTED_MIN_S: Final = 5.0
EJECTED_MAX_S: Final = 30.0


class Standing:
    """Counts and times of one upstream."""

    __slots__ = (
        "_answered_at",
        "_ejections",
        "_errors",
        "_latency_s",
        "_refusals",
        "ejected_until",
        "failures",
        "id",
        "in_flight",
        "is_unhealthy",
        "requests",
    )

    def __init__(self, upstream_id: str) -> None:
        self.id = upstream_id
        self.in_flight: int = 0
        self.requests: int = 0
        self.failures: int = 0
        self.is_unhealthy: bool = False
        """Its health check fails."""
        self.ejected_until: float = 0.0
        self._ejections: int = 0
        self._errors: int = 0
        self._refusals: int = 0
        self._latency_s: float = FIRST_GUESS_S
        self._answered_at: float = 0.0

    def begin(self) -> None:
        """Note that a request goes there."""
        self.in_flight += 1
        self.requests += 1

    def latency_s(self, now: float) -> float:
        """Return the smoothed time to the first byte, as far as it still counts."""
        return self.cost(now) / (self.in_flight + 1)

    def cost(self, now: float) -> float:
        """Return how long a new request would take, roughly."""
        fading = 1.0 + (now - self._answered_at) / MEMORY_S
        return self._latency_s / fading * (self.in_flight + 1)

    def answered(self, now: float, took_s: float, *, is_error: bool) -> bool:
        """Note an answer; say whether the upstream had better be left alone for a while.

        A slower answer counts at once, a faster one bit by bit (peak EWMA).
        """
        if is_error:
            took_s = max(took_s, FAILURE_S)
            self.failures += 1
            self._errors += 1
        else:
            self._errors = self._refusals = self._ejections = 0
        known = self.cost(now) / (self.in_flight + 1)
        self._latency_s = took_s if took_s > known else known * 0.9 + took_s * 0.1
        self._answered_at = now
        return self._errors >= GATEWAY_ERRORS_MAX

    def refused(self, now: float) -> bool:
        """Note a connection that could not be made; say the same."""
        self._refusals += 1
        return self.answered(now, FAILURE_S, is_error=True) or self._refusals >= REFUSALS_MAX

    def why_left_alone(self, now: float) -> str:
        """Return why it gets no requests now; "" when it does."""
        if self.is_unhealthy:
            return "its health check fails"
        if self.ejected_until > now:
            return f"too many requests failed; tried again in {self.ejected_until - now:.0f} s"
        return ""

    def eject(self, now: float) -> None:
        """Leave it alone: twice as long each time it comes back and fails."""
        self.ejected_until = now + min(EJECTED_MIN_S * 2**self._ejections, EJECTED_MAX_S)
        self._ejections += 1
        self._errors = self._refusals = 0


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
