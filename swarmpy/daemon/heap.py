"""Returns the daemon's unused heap memory to the operating system."""

from __future__ import annotations

import asyncio
import ctypes
import time
from typing import Final

from swarmpy.interfaces import Clock

CHECK_S: Final = 10.0
WORK_CPU_S: Final = 1.0
"""CPU time after which the heap is trimmed again. An idle daemon takes minutes to use this much."""


async def trim_heap(clock: Clock) -> None:
    """Trim the heap after the daemon has worked, until cancelled.

    glibc keeps what each thread has freed: 14 MB after a start, and more after a large listing.
    """
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    if trim is None:  # another C library
        return
    trimmed_at_s = -WORK_CPU_S
    while True:
        await clock.sleep(CHECK_S)
        if time.process_time() - trimmed_at_s >= WORK_CPU_S:
            await asyncio.to_thread(trim, ctypes.c_size_t(0))
            trimmed_at_s = time.process_time()
