"""The rule for stored times that are in the future.

They come from a clock that was ahead and has been corrected, or from an earlier leader whose clock
was ahead. A schedule that counted from such a time would stop until the clock has reached it.
"""

from typing import Final

from swarmpy.pb.objects_pb2 import Task

SMALL_STEP_MS: Final = 300_000
CATCH_UP_MS: Final = 600_000
"""For this long after a step, nothing is reported as late."""
CLOCK_STEPPED: Final = "ClockStepped"
"""The reason of the events."""
SCHEDULE_CONTINUES: Final = "its last time is in the future, so its schedule continues from now"


def is_in_future(time_ms: int, now_ms: int, tolerance_ms: int = SMALL_STEP_MS) -> bool:
    """Return whether a stored time must be disregarded.

    One within the tolerance is kept, so a schedule waits out a small step and repeats nothing.
    """
    return time_ms > now_ms + tolerance_ms


def is_delayed(task: Task, now_ms: int) -> bool:
    """Return whether a task must not start yet. The wait for a predecessor is never cut short."""
    is_void = not task.stop_first and is_in_future(task.created_at_ms, now_ms)
    return now_ms < task.start_after_ms and not is_void
