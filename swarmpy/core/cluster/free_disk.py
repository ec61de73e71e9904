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
