"""The free space below which a node's disk is under pressure."""

from typing import Final, NamedTuple

GIB: Final = 1 << 30


class MinFreeDisk(NamedTuple):
    """A share of the file system, within bounds."""

    ratio: float = 0.0
    min_bytes: int = 0
    max_bytes: int = 1 << 63

    def bytes_of(self, total_bytes: int) -> int:
        return min(max(int(self.ratio * total_bytes), self.min_bytes), self.max_bytes)


DEFAULT_MIN_FREE: Final = MinFreeDisk(0.10, GIB, 5 * GIB)
STORAGE_RESERVE: Final = MinFreeDisk(0.10, GIB)
"""What pool files and the local copies for backups leave to images, logs and other volumes."""
RESERVE_BYTES: Final = 512 << 20
"""What every copy leaves free, also on a disk that is already below that."""


def copy_reserve_bytes(free_bytes: int, total_bytes: int) -> int:
    """Return how much must stay free after the local copy for a backup."""
    threshold = STORAGE_RESERVE.bytes_of(total_bytes)
    return threshold if free_bytes >= threshold else RESERVE_BYTES


def has_room_for_copy(size_bytes: int, free_bytes: int, total_bytes: int) -> bool:
    return free_bytes - size_bytes >= copy_reserve_bytes(free_bytes, total_bytes)
