"""Token bucket rate limits for incoming gossip packets."""

from dataclasses import dataclass
from typing import Final


@dataclass(frozen=True, slots=True)
class Rate:
    """A sustained rate in packets per second, and a burst size."""

    per_s: float
    burst: int


PEER_RATE: Final = Rate(per_s=500.0, burst=2000)
"""The limit per authenticated sender. A member sends about 20 packets a second under churn. A
higher limit lets a faulty or compromised node use more CPU time on every other node.
"""
UNAUTHENTICATED_RATE: Final = Rate(per_s=2000.0, burst=8000)
"""The limit shared by all senders that have not authenticated yet. A higher limit makes junk
traffic cost more. If it is below the number of members, it takes seconds to admit them all after a
start.
"""


class TokenBucket:
    """A token bucket that starts full."""

    __slots__ = ("_at", "_rate", "_tokens")

    def __init__(self, rate: Rate, now: float) -> None:
        self._rate = rate
        self._tokens = float(rate.burst)
        self._at = now

    def take(self, now: float) -> bool:
        """Take a token. Return False if the bucket is empty."""
        tokens = self._tokens + (now - self._at) * self._rate.per_s
        self._at = now
        self._tokens = min(tokens, float(self._rate.burst))
        if self._tokens < 1.0:
            return False
        self._tokens -= 1.0
        return True
