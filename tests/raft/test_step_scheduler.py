"""Steps run one at a time and stop after the first failure."""

import asyncio
from collections.abc import Callable

import pytest

from swarmpy.raft.failures import Failures
from swarmpy.raft.node import StepScheduler


class StepCounter:
    """A scheduler that counts its steps and calls `work` in each."""

    def __init__(self, work: Callable[[], None] = lambda: None) -> None:
        self.count = 0
        self.work = work
        self.failures = Failures()
        self.scheduler = StepScheduler(self._step, self.failures)

    def _step(self) -> None:
        self.count += 1
        self.work()


async def yield_to_loop(count: int = 3) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def test_deferred_requests_share_one_step() -> None:
    counter = StepCounter()
    counter.scheduler.start()
    counter.scheduler.soon()
    counter.scheduler.soon()
    assert counter.count == 0
    await yield_to_loop()
    assert counter.count == 1


async def test_an_immediate_request_runs_a_step_synchronously() -> None:
    counter = StepCounter()
    counter.scheduler.start()
    counter.scheduler.now()
    assert counter.count == 1


async def test_a_step_requested_during_a_step_runs_afterwards() -> None:
    counter = StepCounter()
    counter.work = lambda: counter.scheduler.now() if counter.count == 1 else None
    counter.scheduler.start()
    counter.scheduler.now()
    assert counter.count == 1
    await yield_to_loop()
    assert counter.count == 2


async def test_no_steps_run_before_start_or_after_stop() -> None:
    counter = StepCounter()
    counter.scheduler.now()
    counter.scheduler.soon()
    counter.scheduler.start()
    counter.scheduler.stop()
    counter.scheduler.now()
    await yield_to_loop()
    assert counter.count == 0


async def test_a_failed_step_stops_the_scheduler_and_raises_its_error() -> None:
    def fail() -> None:
        raise OSError("the disk is gone")

    counter = StepCounter(fail)
    counter.scheduler.start()
    counter.scheduler.now()
    counter.scheduler.now()
    assert counter.count == 1
    with pytest.raises(OSError, match="the disk is gone"):
        await counter.failures.raise_first()
