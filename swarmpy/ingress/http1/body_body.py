"""Finds the end of a body while it passes, however its head has told its length."""

from __future__ import annotations

from typing import Final

from swarmpy.ingress.http1.body import Chunks

UNTIL_CLOSED: Final = -1
CHUNKED: Final = -2


class Body:
    """Of one request or one answer."""

    __slots__ = ("chunks", "left")

    def __init__(self, length: int) -> None:
        """`length` is in bytes, or one of the above."""
        self.left = length
        self.chunks = Chunks() if length == CHUNKED else None

    def end_in(self, data: bytes, start: int = 0) -> int:
        """Return where it ends in `data`, -1 if later; it goes on at `start`. Raises Malformed."""
        if self.chunks is not None:
            return self.chunks.end_in(data, start)
        if self.left == UNTIL_CLOSED:
            return -1
        end = start + self.left
        if end <= len(data):
            return end
        self.left = end - len(data)
        return -1
