"""A `Clock` on virtual time, with an optional wall-clock skew per node."""

import asyncio

EPOCH_S = 1_750_000_000.0
"""Wall-clock time at which a virtual loop starts. It is fixed so that runs are reproducible."""


class VirtualClock:
    """Implements `interfaces.Clock` using the event loop's time.

    `skew_s` shifts only the wall clock. Timeouts use monotonic time, which cannot be set.
    """

    def __init__(self, loop: asyncio.AbstractEventLoop, skew_s: float = 0.0) -> None:
        self._loop = loop
        self.skew_s = skew_s

    def now(self) -> float:
        return EPOCH_S + self._loop.time() + self.skew_s

    def monotonic(self) -> float:
        return self._loop.time()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
