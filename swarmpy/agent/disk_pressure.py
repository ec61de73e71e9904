"""Detects disk pressure: too little free space for more tasks.

Pressure starts when free space falls below `min_free_disk`. It ends only at a margin above
that, so that the condition does not flap.

Source: https://kubernetes.io/docs/concepts/scheduling-eviction/node-pressure-eviction/
"""

from typing import Final

from swarmpy.core.cluster.free_disk import DEFAULT_MIN_FREE, GIB, MinFreeDisk

RECOVERY_FACTOR: Final = 1.2
"""Pressure ends when free space reaches this multiple of the threshold. A higher value keeps a
recovered node unschedulable for longer.
"""


def disk_pressure(
    free_bytes: int,
    total_bytes: int,
    path: str,
    before: str,
    min_free: MinFreeDisk = DEFAULT_MIN_FREE,
) -> str:
    """Return a message that describes the disk pressure, or "" if there is none.

    `before` is the previous result. It is returned unchanged for as long as the pressure lasts.
    """
    factor = RECOVERY_FACTOR if before else 1.0
    threshold = factor * min_free.bytes_of(total_bytes)
    if free_bytes >= threshold:
        return ""
    return before or f"{free_bytes / GIB:.1f} GiB of {total_bytes / GIB:.1f} GiB are free at {path}"
