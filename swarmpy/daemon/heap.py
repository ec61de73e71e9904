"""Collects the daemon's old cyclic garbage, and returns unused memory to the operating system."""

import asyncio
import ctypes
import gc
import time
from collections.abc import Callable
from typing import Final

from swarmpy.interfaces import Clock

CHECK_S: Final = 10.0
WORK_CPU_S: Final = 1.0
"""CPU time after which the heap is trimmed again. An idle daemon takes minutes to use this much."""
COLLECT_CPU_S: Final = 10.0
"""The least CPU time between full collections."""
WORK_PER_COLLECTION: Final = 500
"""The CPU time between full collections, as a multiple of what the last one took. A collection
blocks the event loop, so a large heap is collected less often.
"""
LARGE_BLOCK_BYTES: Final = 4 << 20
_M_TRIM_THRESHOLD, _M_MMAP_THRESHOLD = -1, -3


def release_large_blocks() -> None:
    """Have glibc return a large block to the operating system as soon as it is freed.

    By default, it stops doing that for any size up to 32 MiB that it has freed once. Each thread
    would then keep its copies of a project's files. See mallopt(3).
    """
    if mallopt := getattr(ctypes.CDLL(None), "mallopt", None):
        mallopt(_M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES)
        mallopt(_M_TRIM_THRESHOLD, 2 * LARGE_BLOCK_BYTES)  # the ratio that glibc would choose


async def trim_heap(clock: Clock, cpu_time: Callable[[], float] = time.process_time) -> None:
    """Collect garbage and trim the heap after the daemon has worked, until cancelled.

    A stream or a task that ends leaves reference cycles, which are in an old generation by then.
    With the thresholds of gc_tuning.py, Python would keep them for hours or months.

    glibc keeps what each thread has freed: 14 MB after a start, and more after a large listing.
    """
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)  # only glibc has it
    trimmed_at_s, collect_at_s = -WORK_CPU_S, cpu_time() + COLLECT_CPU_S
    while True:
        await clock.sleep(CHECK_S)
        if (began_s := cpu_time()) >= collect_at_s:
            gc.collect()
            took_s = cpu_time() - began_s
            collect_at_s = began_s + max(COLLECT_CPU_S, WORK_PER_COLLECTION * took_s)
        if trim is not None and cpu_time() - trimmed_at_s >= WORK_CPU_S:
            await asyncio.to_thread(trim, ctypes.c_size_t(0))
            trimmed_at_s = cpu_time()
