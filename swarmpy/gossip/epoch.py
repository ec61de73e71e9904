"""Assigns each start of a node's gossip process a higher epoch than all earlier starts."""

from contextlib import suppress
from pathlib import Path

from swarmpy.interfaces import Clock, Disk


class EpochFile:
    """Derives epochs from the clock, and stores the last one in case the clock is set back."""

    def __init__(self, disk: Disk, path: Path, clock: Clock) -> None:
        self._disk = disk
        self._path = path
        self._clock = clock
        self._epoch = 0

    def next(self) -> int:
        """Store and return a new epoch: the Unix time in seconds, or the last epoch plus one."""
        self._epoch = max(int(self._clock.now()), self._last() + 1, self._epoch + 1)
        with suppress(OSError):  # the disk may be full
            self._disk.replace(self._path, str(self._epoch).encode())
        return self._epoch

    def _last(self) -> int:
        """Return the stored epoch, or 0 if the file is missing or invalid."""
        try:
            text = self._disk.read(self._path)
        except OSError:
            return 0
        return int(text) if text.isdigit() and len(text) < 20 else 0
