"""Tells whether the wall clock can be trusted to delete something for its age."""

from typing import Final

from swarmpy.core.model.clock_steps import SMALL_STEP_MS
from swarmpy.interfaces import Clock

WAIT_MAX_S: Final = 6 * 3600.0
WAIT_SHARE: Final = 0.1
"""Of the time for which something is kept."""


class SteadyClock:
    """Measures how long a clock has run without a step. The start of a process counts as one.

    A host can boot with a clock that is weeks ahead, and correct it seconds later.
    """

    def __init__(self, clock: Clock) -> None:
        self._clock = clock
        self._steady_since_s = clock.monotonic()
        self._offset_s = clock.now() - self._steady_since_s

    def expiry_time_s(self, kept_s: float) -> float:
        """Return the time by which to expire what is kept for `kept_s`, or 0 to expire nothing."""
        now_s, monotonic_s = self._clock.now(), self._clock.monotonic()
        offset_s = now_s - monotonic_s
        if abs(offset_s - self._offset_s) * 1000 > SMALL_STEP_MS:
            self._steady_since_s = monotonic_s
        self._offset_s = offset_s
        wait_s = min(kept_s * WAIT_SHARE, WAIT_MAX_S)
        return now_s if monotonic_s - self._steady_since_s >= wait_s else 0.0
