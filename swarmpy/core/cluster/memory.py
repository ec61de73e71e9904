"""A host's memory: the reserve that tasks cannot claim, and memory pressure."""

from collections import Counter
from typing import Final

MIB: Final = 1 << 20
PRESSURE_RATIO: Final = 0.05
PRESSURE_MAX_BYTES: Final = 512 * MIB
RECOVERY_FACTOR: Final = 1.5
"""Pressure ends when the available memory reaches this multiple of the threshold."""
NAMED_USERS: Final = 3


def default_reserve_bytes(total_bytes: int) -> int:
    """Return a tenth of the memory, from 256 MiB to 1 GiB, but at most a quarter; in whole MiB."""
    wanted_bytes = min(max(total_bytes // 10, 256 * MIB), 1024 * MIB, total_bytes // 4)
    return wanted_bytes // MIB * MIB


def memory_pressure(available_bytes: int, total_bytes: int, before: str) -> str:
    """Return a message that describes the memory pressure, or "" if there is none.

    `before` is the previous result. It is returned unchanged for as long as the pressure lasts.
    """
    threshold_bytes = min(PRESSURE_RATIO * total_bytes, PRESSURE_MAX_BYTES)
    if available_bytes >= threshold_bytes * (RECOVERY_FACTOR if before else 1):
        return ""
    return before or (
        f"only {available_bytes // MIB} MiB of {total_bytes // MIB} MiB of memory are available"
    )


def largest_users(bytes_by_service: Counter[str]) -> str:
    """Return a clause for that message with the services that use the most, or "" without any."""
    largest = bytes_by_service.most_common(NAMED_USERS)
    if not largest:
        return ""
    names = ", ".join(f"{name} ({size_bytes // MIB} MiB)" for name, size_bytes in largest)
    return f"; of the services that you may see, these use the most: {names}"
