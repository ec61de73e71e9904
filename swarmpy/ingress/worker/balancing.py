"""Load balancing and outlier detection, based on each worker's own upstream statistics."""

from collections.abc import Sequence
from hashlib import blake2b
from typing import Final

from swarmpy.pb.http_pb2 import (
    BALANCING_CLIENT_HASH,
    BALANCING_LEAST_CONNECTIONS,
    BALANCING_ROUND_ROBIN,
    Balancing,
)

INITIAL_LATENCY_S: Final = 0.001
"""Latency assumed for a new upstream, so that it is tried at once but not flooded."""
LATENCY_DECAY_S: Final = 10.0
"""A latency counts half after this long without a response, so slow upstreams are tried again."""
FAILURE_PENALTY_S: Final = 1.0
"""Minimum latency recorded for a failure, so that fast errors do not attract traffic."""
GATEWAY_ERRORS_MAX: Final = 5
CONNECT_FAILURES_MAX: Final = 3
EJECTED_MIN_S: Final = 5.0
EJECTED_MAX_S: Final = 30.0


class UpstreamStats:
    """Counters, latency and outlier detection state of one upstream."""

    __slots__ = (
        "_connect_failures",
        "_ejections",
        "_errors",
        "_last_response_at",
        "_latency_s",
        "ejected_until",
        "failures",
        "id",
        "in_flight",
        "is_unhealthy",
        "requests",
        "server_errors",
        "streams",
    )

    def __init__(self, upstream_id: str) -> None:
        self.id = upstream_id
        self.in_flight: int = 0
        self.streams: int = 0
        """Those of `in_flight` that are tunnels or event streams. They have no limit."""
        self.requests: int = 0
        self.failures: int = 0
        self.server_errors: int = 0
        self.is_unhealthy: bool = False
        """Whether its health check is failing."""
        self.ejected_until: float = 0.0
        self._ejections: int = 0
        self._errors: int = 0
        self._connect_failures: int = 0
        self._latency_s: float = INITIAL_LATENCY_S
        self._last_response_at: float = 0.0

    def begin(self) -> None:
        """Record the start of a request."""
        self.in_flight += 1
        self.requests += 1

    def latency_s(self, now: float) -> float:
        """Return the smoothed time to first byte, after decay."""
        return self.cost(now) / (self.in_flight + 1)

    def cost(self, now: float) -> float:
        """Estimate the latency of a new request. The upstream with the lower cost is preferred."""
        decay = 1.0 + (now - self._last_response_at) / LATENCY_DECAY_S
        return self._latency_s / decay * (self.in_flight + 1)

    def record_response(self, now: float, took_s: float, *, is_error: bool) -> bool:
        """Record a response. Return whether the upstream should be ejected.

        A slower response takes effect at once, and a faster one gradually (peak EWMA).
        """
        if is_error:
            took_s = max(took_s, FAILURE_PENALTY_S)
            self.failures += 1
            self._errors += 1
        else:
            self._errors = self._connect_failures = self._ejections = 0
        current = self.cost(now) / (self.in_flight + 1)
        self._latency_s = took_s if took_s > current else current * 0.9 + took_s * 0.1
        self._last_response_at = now
        return self._errors >= GATEWAY_ERRORS_MAX

    def record_connect_failure(self, now: float) -> bool:
        """Record a connection failure. Return whether the upstream should be ejected."""
        self._connect_failures += 1
        return (
            self.record_response(now, FAILURE_PENALTY_S, is_error=True)
            or self._connect_failures >= CONNECT_FAILURES_MAX
        )

    def ejection_reason(self, now: float) -> str:
        """Return why the upstream receives no requests, or "" if it does."""
        if self.is_unhealthy:
            return "health check is failing"
        if self.ejected_until > now:
            return f"too many requests failed; retrying in {self.ejected_until - now:.0f} s"
        return ""

    def eject(self, now: float) -> None:
        """Eject the upstream. The duration doubles with each consecutive ejection."""
        self.ejected_until = now + min(EJECTED_MIN_S * 2**self._ejections, EJECTED_MAX_S)
        self._ejections += 1
        self._errors = self._connect_failures = 0


class Picker[UpstreamT: UpstreamStats]:
    """Picks an upstream of a pool for each request."""

    __slots__ = ("_balancing", "_in_flight_max", "_random_state", "_turn", "upstreams")

    def __init__(
        self,
        upstreams: Sequence[UpstreamT],
        balancing: Balancing.ValueType,
        in_flight_max: int,
        seed: int,
    ) -> None:
        self.upstreams = upstreams
        self._balancing = balancing
        self._in_flight_max = in_flight_max
        self._random_state = seed % 65536 + 1
        self._turn = 0

    def pick(self, now: float, client: str, avoid: UpstreamStats | None) -> UpstreamT | None:
        """Pick an upstream, using `avoid` only as a last resort. None if all are at capacity."""
        if self._balancing:
            return self._best(self._usable(now, avoid), client)
        upstreams = self.upstreams
        count = len(upstreams)
        if count > 1 and avoid is None:
            # The common case is power of two choices, which avoids a scan. A linear congruential
            # generator is random enough for that.
            self._random_state = drawn = self._random_state * 75 % 65537
            first = drawn % count
            second = (first + 1 + drawn // count % (count - 1)) % count
            one, other = upstreams[first], upstreams[second]
            better = one if one.cost(now) <= other.cost(now) else other
            if self.is_usable(better, now):
                return better
        usable = self._usable(now, avoid)
        return min(usable, key=lambda each: each.cost(now)) if usable else None

    def try_eject(self, upstream: UpstreamStats, now: float) -> None:
        """Eject an upstream, unless more than half of the pool would then be ejected."""
        ejected = sum(one.ejected_until > now for one in self.upstreams)
        if (ejected + 1) * 2 <= len(self.upstreams):
            upstream.eject(now)

    def has_capacity(self) -> bool:
        """Return whether an upstream is below its request limit."""
        return any(self._has_capacity(one) for one in self.upstreams)

    def _has_capacity(self, upstream: UpstreamStats) -> bool:
        return upstream.in_flight - upstream.streams < self._in_flight_max

    def is_usable(self, upstream: UpstreamStats, now: float) -> bool:
        """Return whether the upstream is healthy, not ejected and below its request limit."""
        return (
            upstream.ejected_until <= now
            and not upstream.is_unhealthy
            and upstream.in_flight - upstream.streams < self._in_flight_max
        )

    def _usable(self, now: float, avoid: UpstreamStats | None) -> list[UpstreamT]:
        """Return the usable upstreams or, if there are none, all that have capacity."""
        healthy = [one for one in self.upstreams if one is not avoid and self.is_usable(one, now)]
        if healthy:
            return healthy
        with_capacity = [one for one in self.upstreams if self._has_capacity(one)]
        return [one for one in with_capacity if one is not avoid] or with_capacity

    def _best(self, usable: list[UpstreamT], client: str) -> UpstreamT | None:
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
