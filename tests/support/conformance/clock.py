"""Conformance suite for `interfaces.Clock`."""

from collections.abc import Awaitable, Callable

from swarmpy.interfaces import Clock

type Promise = Callable[[Clock], Awaitable[None]]

NAP_S = 0.02


async def a_sleep_lasts_at_least_as_long_as_asked(clock: Clock) -> None:
    started_s = clock.monotonic()
    await clock.sleep(NAP_S)
    # An event loop may fire a timer early by up to its clock resolution.
    assert clock.monotonic() - started_s > 0.99 * NAP_S


async def monotonic_time_never_goes_back(clock: Clock) -> None:
    readings = [clock.monotonic() for _ in range(1000)]
    assert readings == sorted(readings)


async def the_wall_clock_moves_on_while_one_sleeps(clock: Clock) -> None:
    started_s = clock.now()
    await clock.sleep(NAP_S)
    assert clock.now() > started_s


async def the_wall_clock_counts_from_the_epoch(clock: Clock) -> None:
    assert 1.5e9 < clock.now() < 4e9, "expected Unix time in seconds"


async def sleeping_for_no_time_returns(clock: Clock) -> None:
    await clock.sleep(0)


PROMISES: tuple[Promise, ...] = (
    a_sleep_lasts_at_least_as_long_as_asked,
    monotonic_time_never_goes_back,
    the_wall_clock_moves_on_while_one_sleeps,
    the_wall_clock_counts_from_the_epoch,
    sleeping_for_no_time_returns,
)
