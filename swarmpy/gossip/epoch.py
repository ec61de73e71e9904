"""Assigns each start of a node's gossip process a higher epoch than all earlier starts."""

from __future__ import annotations

from pathlib import Path

from swarmpy.interfaces import Clock, Disk


class EpochFile:
    """Derives epochs from the clock, and stores the last one in case the clock is set back."""

    def __init__(self, disk: Disk, path: Path, clock: Clock) -> None:
        self._disk = disk
        self._path = path
        self._clock = clock

    def next(self) -> int:
        """Store and return a new epoch: the Unix time in seconds, or the last epoch plus one."""
        epoch = max(int(self._clock.now()), self._last() + 1)
        self._disk.replace(self._path, str(epoch).encode())
        return epoch

    def _last(self) -> int:
        """Return the stored epoch, or 0 if the file is missing or invalid."""
        try:
            text = self._disk.read(self._path)
        except FileNotFoundError:
            return 0
        return int(text) if text.isdigit() and len(text) < 20 else 0
