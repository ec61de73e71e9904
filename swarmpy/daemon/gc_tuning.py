"""Raises the cyclic GC thresholds; managers create few reference cycles.

By default Python collects the youngest generation after every 700 allocations, and all objects
whenever their number has grown by a quarter. With thousands of log entries and proposals in flight,
that takes a tenth of the time. With these thresholds a full collection is almost never due, so
heap.py schedules them.
"""

import gc
from typing import Final

GEN0_THRESHOLD: Final = 20_000
"""Allocations between collections of generation 0. Higher: cyclic garbage lives longer."""
GEN1_THRESHOLD: Final = 50
"""Collections of generation 0 per collection of generation 1."""
GEN2_THRESHOLD: Final = 100
"""Collections of generation 1 per full collection."""


def tune_gc() -> None:
    """Freeze the existing objects and set the thresholds. Call this after all imports."""
    gc.collect()
    gc.freeze()
    gc.set_threshold(GEN0_THRESHOLD, GEN1_THRESHOLD, GEN2_THRESHOLD)
