"""Periodic checks share their wake-ups, and none waits longer than its interval."""

import asyncio
from itertools import pairwise

import pytest

from swarmpy.concurrency.ticks import next_tick, tick_delay_s
from tests.support.fakes import virtual_loop
from tests.support.fakes.clock import VirtualClock


@pytest.mark.parametrize(
    ("now_s", "delay_s"), [(10.0, 2.0), (10.5, 1.5), (11.9, 0.1), (11.9999, 2.0001)]
)
def test_the_delay_ends_at_the_next_multiple_of_the_interval(now_s, delay_s):
    assert tick_delay_s(now_s, 2.0) == pytest.approx(delay_s)


def test_checks_that_start_at_different_times_wake_the_process_once_a_second():
    checked_at_s = {interval_s: [] for interval_s in (1, 2, 3, 5)}

    async def check(clock, interval_s, rng):
        await clock.sleep(rng.random())
        while clock.monotonic() < 60:
            await next_tick(clock, interval_s)
            checked_at_s[interval_s].append(round(clock.monotonic(), 3))
            await clock.sleep(rng.random() / 10)  # the check itself

    async def main(rng):
        clock = VirtualClock(asyncio.get_running_loop())
        await asyncio.gather(*(check(clock, interval_s, rng) for interval_s in checked_at_s))

    virtual_loop.run(main, seed=1)
    assert set().union(*checked_at_s.values()) == set(range(1, 61))
    for interval_s, times_s in checked_at_s.items():
        assert {after - before for before, after in pairwise(times_s)} == {interval_s}
