"""Limits how often a batch is processed, without delaying the few steps of a single change."""

from math import inf

BURST = 10
"""Batches that may follow each other without a pause. Replacing a task takes about six."""


class Pacer:
    """A token bucket that gains a token every `interval_s`, and holds `BURST` at most."""

    def __init__(self, interval_s: float) -> None:
        self._interval_s = interval_s
        self._full_at_s = -inf

    def take(self, now_s: float) -> float:
        """Take a token, and return the seconds to wait before using it."""
        self._full_at_s = max(self._full_at_s, now_s) + self._interval_s
        return max(0.0, self._full_at_s - BURST * self._interval_s - now_s)
