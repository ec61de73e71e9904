"""A clock that tests advance manually. Sleepers wake in order, without any real waiting."""

import asyncio
import heapq
from itertools import count

EPOCH_S = 1_750_000_000.0
"""The fixed start time."""


async def settle(turns: int = 60) -> None:
    """Run every task that can make progress without time passing."""
    for _ in range(turns):
        await asyncio.sleep(0)


class ManualClock:
    """Implements `Clock`."""

    def __init__(self, start_s: float = EPOCH_S) -> None:
        self._now_s = start_s
        self._sleepers: list[tuple[float, int, asyncio.Future[None]]] = []
        self._serial = count()

    @property
    def now_ms(self) -> int:
        return round(self._now_s * 1000)

    def now(self) -> float:
        return self._now_s

    def monotonic(self) -> float:
        return self._now_s

    async def sleep(self, seconds: float) -> None:
        if seconds <= 0:
            await asyncio.sleep(0)
            return
        woken: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        heapq.heappush(self._sleepers, (self._now_s + seconds, next(self._serial), woken))
        await woken

    async def advance(self, seconds: float) -> None:
        """Advance the clock, running each sleeper at its own wake-up time."""
        end_s = self._now_s + seconds
        await settle()
        while self._sleepers and self._sleepers[0][0] <= end_s:
            self._now_s = max(self._now_s, self._sleepers[0][0])
            self._wake()
            await settle()
        self._now_s = end_s
        await settle()

    async def jump(self, seconds: float) -> None:
        """Jump ahead, as if the process was suspended: all due sleepers wake at the end."""
        self._now_s += seconds
        self._wake()
        await settle()

    def _wake(self) -> None:
        while self._sleepers and self._sleepers[0][0] <= self._now_s:
            _, _, woken = heapq.heappop(self._sleepers)
            if not woken.done():
                woken.set_result(None)
