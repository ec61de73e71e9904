"""The daemon collects old cyclic garbage, which its GC thresholds would keep."""

import asyncio
import gc
import weakref

from swarmpy.concurrency.task_group import cancel_and_wait
from swarmpy.daemon.heap import COLLECT_CPU_S, trim_heap


class SteppedClock:
    """Each `step` ends one sleep, and returns when the next has begun."""

    def __init__(self) -> None:
        self.cpu_s = 0.0
        self._barrier = asyncio.Barrier(2)

    async def sleep(self, _seconds: float) -> None:
        await self._barrier.wait()
        await self._barrier.wait()

    async def until_asleep(self) -> None:
        await self._barrier.wait()

    async def step(self, cpu_s: float) -> None:
        self.cpu_s += cpu_s
        await self._barrier.wait()
        await self.until_asleep()


class Cycle:
    def __init__(self) -> None:
        self.itself = self


async def test_garbage_is_collected_after_work_and_not_while_idle() -> None:
    clock = SteppedClock()
    task = asyncio.create_task(trim_heap(clock, lambda: clock.cpu_s))
    gc.disable()
    try:
        await clock.until_asleep()
        for _ in range(2):
            garbage = weakref.ref(Cycle())
            await clock.step(cpu_s=0)
            assert garbage() is not None
            await clock.step(cpu_s=COLLECT_CPU_S)
            assert garbage() is None
    finally:
        gc.enable()
        await cancel_and_wait([task])
