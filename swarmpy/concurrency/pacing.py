"""Limits the share of time that a loop spends on passes whose cost grows with a node's tasks.

When a full host boots, each task's start asks for another pass over all of them. A pause in
proportion to the last pass batches those requests, and leaves the cores to the engine.
"""

from typing import Final

PAUSE_FACTOR: Final = 20


def pause_after_s(pass_s: float, least_s: float, most_s: float) -> float:
    """Return how long to wait after a pass that took `pass_s`, within these bounds."""
    return min(max(least_s, PAUSE_FACTOR * pass_s), most_s)
