"""A timeout for tests in which "no answer" is a valid result, so that it must be short."""

import asyncio
from contextlib import asynccontextmanager

TICK_S = 0.01


@asynccontextmanager
async def running_timeout(duration_s):
    """Like `asyncio.timeout`, but a pause of this process counts as one tick, however long."""
    loop = asyncio.get_running_loop()

    def tick(left_s):
        nonlocal timer
        if left_s > 0:
            timer = loop.call_later(TICK_S, tick, left_s - TICK_S)
        else:
            timeout.reschedule(loop.time())

    async with asyncio.timeout(None) as timeout:
        timer = loop.call_soon(tick, duration_s)
        try:
            yield
        finally:
            timer.cancel()
