"""A marker file that signals to a stopping daemon that its node is leaving the swarm.

A daemon that stops for another reason, such as an upgrade, sends no leave message: its tasks keep
running, and other nodes keep routing to them.
"""

from pathlib import Path
from typing import Final

from swarmpy.interfaces import Disk

FILE_NAME: Final = "leaving"


class LeaveMarker:
    """A file in the state directory, which is removed along with the directory."""

    def __init__(self, disk: Disk, state_dir: Path) -> None:
        self._disk = disk
        self._path = state_dir / FILE_NAME

    @property
    def is_set(self) -> bool:
        """Whether the daemon should broadcast a leave message."""
        try:
            self._disk.read(self._path)
        except OSError:
            return False
        return True

    def create(self) -> None:
        """Make the daemon broadcast a leave message when it stops. Raises OSError."""
        self._disk.replace(self._path, b"")

    def clear(self) -> None:
        """Remove the marker. A starting daemon calls this, because the leave was abandoned."""
        self._disk.remove(self._path)
