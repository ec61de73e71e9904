"""Makes a Python process write its counters to $SOAK_PROBE_DIR/PID.json when it gets a signal.

The soak puts this directory on the nodes' PYTHONPATH. Other processes ignore both signals.
"""

import ctypes
import gc
import json
import os
import runpy
import signal
import sys
from pathlib import Path

# Both files are opened now, because some processes drop their privileges.
CENSUS = runpy.run_path(str(Path(__file__).parents[1] / "census.py"))
OUTPUT = os.open(
    Path(os.environ["SOAK_PROBE_DIR"], f"{os.getpid()}.json"),
    os.O_WRONLY | os.O_CREAT | os.O_APPEND,
)


class MallocInfo(ctypes.Structure):
    """glibc's struct mallinfo2."""

    _fields_ = (
        ("_arenas", ctypes.c_size_t * 4),
        ("mapped_bytes", ctypes.c_size_t),
        ("_fast_bins", ctypes.c_size_t * 2),
        ("used_bytes", ctypes.c_size_t),
        ("_free", ctypes.c_size_t * 2),
    )


mallinfo = ctypes.CDLL(None).mallinfo2
mallinfo.restype = MallocInfo


def write_counters(number: int, _frame: object) -> None:
    heap, asyncio = mallinfo(), sys.modules.get("asyncio")
    loop = asyncio and asyncio._get_running_loop()  # noqa: SLF001  None outside a loop
    counters = {
        "malloc MB": (heap.used_bytes + heap.mapped_bytes) / 2**20,
        "Python blocks": sys.getallocatedblocks(),
        "asyncio tasks": len(asyncio.all_tasks(loop)) if asyncio and loop else 0,
    }
    census = {}
    if number == signal.SIGWINCH:
        gc.unfreeze()
        census = CENSUS["take_census"]()
    os.write(OUTPUT, json.dumps({"counters": counters, "census": census}).encode() + b"\n")


signal.signal(signal.SIGURG, write_counters)
signal.signal(signal.SIGWINCH, write_counters)
