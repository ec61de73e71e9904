"""How one upstream does, as seen by one router: the smaller its cost, the sooner it is chosen."""

from __future__ import annotations

from typing import Final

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
