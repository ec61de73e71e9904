"""Says when a node's disk is too full for more tasks.

Below MIN_RATIO or MIN_BYTES it is; it has room again only some way above both, so that a disk
at the edge does not go back and forth.
Source: https://kubernetes.io/docs/concepts/scheduling-eviction/node-pressure-eviction/
"""

from __future__ import annotations

from typing import Final

GIB: Final = 1 << 30
MIN_RATIO: Final = 0.10
MIN_BYTES: Final = GIB
RELIEF: Final = 1.2
"""So much more than the least must be free before it counts as room again. Higher: a node that
was full waits longer for tasks."""


def disk_pressure(free_bytes: int, total_bytes: int, path: str, before: str) -> str:
    """Return why the disk takes no more, in words; "" while there is room. `before` is what this
    returned last: it stays as it is for as long as the disk is full.
    """
    factor = RELIEF if before else 1.0
    least = factor * max(MIN_RATIO * total_bytes, MIN_BYTES)
    if free_bytes >= least:
        return ""
    return before or f"{free_bytes / GIB:.1f} GiB of {total_bytes / GIB:.1f} GiB are free at {path}"
