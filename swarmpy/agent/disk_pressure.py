"""Detects disk pressure: too little free space for more tasks.

Pressure starts when free space falls below 10 % or 1 GiB. It ends only at a margin above
both, so that the condition does not flap.

Source: https://kubernetes.io/docs/concepts/scheduling-eviction/node-pressure-eviction/
"""

from __future__ import annotations

from typing import Final

from swarmpy.core.container.cleanup import pressure_threshold_bytes

GIB: Final = 1 << 30
RECOVERY_FACTOR: Final = 1.2
"""Pressure ends when free space reaches this multiple of the threshold. A higher value keeps a
recovered node unschedulable for longer.
"""


def disk_pressure(free_bytes: int, total_bytes: int, path: str, before: str) -> str:
    """Return a message that describes the disk pressure, or "" if there is none.

    `before` is the previous result. It is returned unchanged for as long as the pressure lasts.
    """
    factor = RECOVERY_FACTOR if before else 1.0
    threshold = factor * pressure_threshold_bytes(total_bytes)
    if free_bytes >= threshold:
        return ""
    return before or f"{free_bytes / GIB:.1f} GiB of {total_bytes / GIB:.1f} GiB are free at {path}"
