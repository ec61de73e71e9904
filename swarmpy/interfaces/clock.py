"""The interface to time."""

from typing import Protocol


class Clock(Protocol):
    """A source of time that tests can replace."""

    def now(self) -> float:
        """Return seconds since the Unix epoch, for display and logs. May jump."""

    def monotonic(self) -> float:
        """Return seconds since an arbitrary start, for timeouts. Never decreases."""

    async def sleep(self, seconds: float) -> None: ...
