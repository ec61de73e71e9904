"""Token buckets for the retry budget and for per-client rate limits."""

from typing import Final

RETRY_RESERVE: Final = 10.0
RETRY_RATIO: Final = 0.2


class RetryBudget:
    """Allows retries for 20% of requests, plus a reserve of ten that refills at one per second.

    Without a budget, retries would multiply the load on a pool that is already failing.
    """

    __slots__ = ("_at", "_tokens")

    def __init__(self) -> None:
        self._tokens: float = RETRY_RESERVE
        self._at: float = 0.0

    def record_request(self) -> None:
        """Record a request that received a response."""
        if self._tokens < RETRY_RESERVE * 10:
            self._tokens += RETRY_RATIO

    def is_exhausted(self, now: float) -> bool:
        if self._tokens < RETRY_RESERVE:
            self._tokens = min(self._tokens + now - self._at, RETRY_RESERVE)
        self._at = now
        return self._tokens < 1.0

    def take(self, now: float) -> bool:
        """Spend one retry. Return False if the budget is exhausted."""
        if self.is_exhausted(now):
            return False
        self._tokens -= 1.0
        return True


class RateLimit:
    """Limits each client to `average` requests per second, with bursts of up to `burst`."""

    CLIENTS_MAX: Final = 65_536

    __slots__ = ("_average", "_burst", "_clients")

    def __init__(self, average: float, burst: float) -> None:
        self._average = average
        self._burst = max(burst, 1.0)
        self._clients: dict[str, tuple[float, float]] = {}
        """Maps an address to its remaining tokens and last request time, least recent first."""

    def wait_s(self, client: str, now: float) -> float:
        """Take a token and return 0, or return the seconds until one is available."""
        left, at = self._clients.pop(client, (self._burst, now))
        left = min(left + (now - at) * self._average, self._burst)
        is_allowed = left >= 1.0
        self._clients[client] = (left - 1.0 if is_allowed else left, now)
        if len(self._clients) > self.CLIENTS_MAX:
            del self._clients[next(iter(self._clients))]
        return 0.0 if is_allowed else (1.0 - left) / self._average
