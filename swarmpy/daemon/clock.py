"""The system clock."""

import asyncio
import time


class SystemClock:
    """Implements the `Clock` interface with the host's time."""

    def now(self) -> float:
        return time.time()

    def monotonic(self) -> float:
        return time.monotonic()

    async def sleep(self, seconds: float) -> None:
        await asyncio.sleep(seconds)
