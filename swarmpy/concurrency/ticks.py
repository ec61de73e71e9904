"""Schedules periodic checks at multiples of their interval, so that they share wake-ups.

Waking an idle process costs several times as much CPU time as a typical check. Checks whose
intervals are whole seconds wake it at most once a second, however many there are. Each host's
monotonic clock starts at its boot, so the nodes of a swarm do not tick together.

A wait is usually shorter than the interval. It cannot measure a timeout or a back-off.
"""

from typing import Final

from swarmpy.interfaces import Clock

EARLY_S: Final = 0.001
"""A timer may fire this much early. The tick that it was set for is then not repeated."""


def tick_delay_s(now_s: float, interval_s: float) -> float:
    """Return the time from the monotonic time `now_s` until the next multiple of the interval."""
    delay_s = interval_s - now_s % interval_s
    return delay_s if delay_s > EARLY_S else delay_s + interval_s


async def next_tick(clock: Clock, interval_s: float) -> None:
    """Sleep until the next multiple of the interval."""
    await clock.sleep(tick_delay_s(clock.monotonic(), interval_s))
