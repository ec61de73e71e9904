"""Estimates the managers' clock on this node.

Delays are sent as timestamps on the managers' clock. To honor them even if the local clock is
wrong, the node adds the elapsed monotonic time to the last timestamp that it received.
"""

from swarmpy.interfaces import Clock


class SwarmTime:
    """Milliseconds since the Unix epoch: by the local clock until a manager has sent its time."""

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._base_ms = clock.now() * 1000
        self._base_s = clock.monotonic()

    def synchronize(self, now_ms: int) -> None:
        """Adopt the time that a manager sent."""
        self._base_ms = now_ms
        self._base_s = self._clock.monotonic()

    def now_ms(self) -> int:
        return int(self._base_ms + (self._clock.monotonic() - self._base_s) * 1000)

    def offset_ms(self) -> int:
        """Return how far the local clock is ahead of the managers'."""
        return round(self._clock.now() * 1000) - self.now_ms()
