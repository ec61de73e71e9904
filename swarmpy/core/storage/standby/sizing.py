"""Decides the size of a pool file. It never shrinks."""

from typing import Final

from swarmpy.core.cluster.free_disk import STORAGE_RESERVE
from swarmpy.pb.standby_pb2 import PoolUsage

MIB: Final = 1 << 20
DEFAULT_BYTES: Final = 1024 * MIB
MIN_FREE_BYTES: Final = 640 * MIB
"""It has to last while the pool is being enlarged, also for a task that writes at full speed."""
MIN_STEP_BYTES: Final = 128 * MIB
PRESSURE_MARGIN_BYTES: Final = 512 * MIB
"""Without it, the next image or log line after a pool has grown would cause disk pressure."""


def initial_bytes(stated_bytes: int) -> int:
    return stated_bytes // MIB * MIB or DEFAULT_BYTES


def host_room_bytes(free_bytes: int, total_bytes: int) -> int:
    """Return how much of a host's file system pools may still take."""
    return max(0, free_bytes - STORAGE_RESERVE.bytes_of(total_bytes) - PRESSURE_MARGIN_BYTES)


def can_grow(stated_bytes: int, room_bytes: int) -> bool:
    return not stated_bytes and room_bytes >= MIN_STEP_BYTES


def wanted_bytes(stated_bytes: int, usage: PoolUsage) -> int:
    """Return the size that a pool should have now. `stated_bytes` is 0 if the user stated none."""
    total, room = usage.total_bytes, usage.room_bytes
    if stated_bytes:
        return max(total, initial_bytes(stated_bytes)) if stated_bytes - total <= room else total
    is_low = usage.free_bytes < max(MIN_FREE_BYTES, total // 5)
    if not (is_low and can_grow(stated_bytes, room)):
        return total
    step = min(max(DEFAULT_BYTES, total // 4), max(MIN_STEP_BYTES, room // 2))
    return (total + step) // MIB * MIB
