"""Steps run one at a time and stop after the first failure."""

from __future__ import annotations

import asyncio
from collections.abc import Callable

import pytest

from swarmpy.raft.failures import Failures
from swarmpy.raft.node import StepScheduler


class Counted:
    """A scheduler that counts its steps and calls `work` in each."""

    def __init__(self, work: Callable[[], None] = lambda: None) -> None:
        self.count = 0
        self.work = work
        self.failures = Failures()
        self.turns = StepScheduler(self._turn, self.failures)

    def _turn(self) -> None:
        self.count += 1
        self.work()


async def rounds(count: int = 3) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def test_deferred_requests_share_one_step() -> None:
    counted = Counted()
    counted.turns.start()
    counted.turns.soon()
    counted.turns.soon()
    assert counted.count == 0
    await rounds()
    assert counted.count == 1


async def test_an_immediate_request_runs_a_step_synchronously() -> None:
    counted = Counted()
    counted.turns.start()
    counted.turns.now()
    assert counted.count == 1


async def test_a_step_requested_during_a_step_runs_afterwards() -> None:
    counted = Counted()
    counted.work = lambda: counted.turns.now() if counted.count == 1 else None
    counted.turns.start()
    counted.turns.now()
    assert counted.count == 1
    await rounds()
    assert counted.count == 2


async def test_no_steps_run_before_start_or_after_stop() -> None:
    counted = Counted()
    counted.turns.now()
    counted.turns.soon()
    counted.turns.start()
    counted.turns.stop()
    counted.turns.now()
    await rounds()
    assert counted.count == 0


async def test_a_failed_step_stops_the_scheduler_and_raises_its_error() -> None:
    def fail() -> None:
        raise OSError("the disk is gone")

    counted = Counted(fail)
    counted.turns.start()
    counted.turns.now()
    counted.turns.now()
    assert counted.count == 1
    with pytest.raises(OSError, match="the disk is gone"):
        await counted.failures.raise_first()
