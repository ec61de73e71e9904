"""Measures sync latency for a growing log file and for one preallocated with zeros.

    python bench/raft_sync.py [DIRECTORY]

Both files receive the same records alternately, on the disk of DIRECTORY.
"""

import os
import statistics
import sys
import tempfile
import time
from pathlib import Path

from swarmpy.interfaces import AppendFile
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.disk import LocalDisk

RECORD_BYTES = (300, 5_000, 66_000)
"""Approximate batch sizes with 1, 16 and 256 concurrent proposals."""
TURNS = 20
WRITES = 50


def main() -> None:
    ahead_bytes = RaftSettings().log_ahead_bytes
    with tempfile.TemporaryDirectory(dir=sys.argv[1] if sys.argv[1:] else None) as directory:
        for size in RECORD_BYTES:
            ways = {"growing": 0, "preallocated": ahead_bytes}
            files = {
                way: LocalDisk().append_to(Path(directory) / f"{way} {size}", ahead)
                for way, ahead in ways.items()
            }
            took: dict[str, list[float]] = {way: [] for way in ways}
            for _ in range(TURNS):
                for way, file in files.items():
                    took[way] += _write(file, os.urandom(size))
            print(f"{size:6} bytes:  " + ",  ".join(f"{w}: {_format(t)}" for w, t in took.items()))


def _write(file: AppendFile, record: bytes) -> list[float]:
    """Write and sync WRITES times; return each duration in milliseconds."""
    took: list[float] = []
    for _ in range(WRITES):
        began = time.perf_counter()
        file.append(record)
        file.sync_now()
        took.append((time.perf_counter() - began) * 1000)
    return took


def _format(took_ms: list[float]) -> str:
    return f"median {statistics.median(took_ms):.3f} ms, mean {statistics.mean(took_ms):.3f} ms"


if __name__ == "__main__":
    main()
