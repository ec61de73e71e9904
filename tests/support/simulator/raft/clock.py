"""A per-member clock that can drift and pause."""

import asyncio

from tests.support.fakes.clock import EPOCH_S


class DriftingClock:
    """Implements `interfaces.Clock`.

    As for a stopped process, monotonic time advances during a pause and sleepers wake after it.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, skew_s: float = 0.0) -> None:
        self.skew_s = skew_s
        self._loop = loop
        self._rate = 1.0
        self._since = (loop.time(), 0.0)
        """The loop time and the `monotonic` reading at the last rate change."""
        self._running = asyncio.Event()
        self._running.set()

    @property
    def is_paused(self) -> bool:
        return not self._running.is_set()

    def pause(self) -> None:
        self._running.clear()

    def resume(self) -> None:
        self._running.set()

    def drift(self, rate: float) -> None:
        """Make this clock advance `rate` seconds per simulated second."""
        self._since = (self._loop.time(), self.monotonic())
        self._rate = rate

    def now(self) -> float:
        return EPOCH_S + self._loop.time() + self.skew_s

    def monotonic(self) -> float:
        at, then = self._since
        return then + (self._loop.time() - at) * self._rate

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds / self._rate)
        await self._running.wait()

    async def goes_on(self) -> None:
        """Wait until the clock is not paused."""
        await self._running.wait()
