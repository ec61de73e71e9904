"""Sliding anti-replay window: detects duplicate packets while tolerating reordering."""

from typing import Final

WIDTH: Final = 1024
"""Packets this far behind the newest are rejected. A wider window only costs memory."""


class ReplayWindow:
    """One sender's highest sequence number, and which of the previous `WIDTH` have been seen."""

    __slots__ = ("_newest", "_seen")

    def __init__(self) -> None:
        self._newest = -1
        self._seen = 0

    def admit(self, number: int) -> bool:
        """Return whether the sequence number is new, and record it."""
        ahead = number - self._newest
        if ahead > 0:
            kept = (self._seen << ahead) & _MASK if ahead < WIDTH else 0
            self._seen = kept | 1
            self._newest = number
            return True
        if ahead <= -WIDTH:
            return False
        bit = 1 << -ahead
        if self._seen & bit:
            return False
        self._seen |= bit
        return True


_MASK: Final = (1 << WIDTH) - 1
