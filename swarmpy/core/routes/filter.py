"""What every filter of a route is, and what a router answers by itself."""

from __future__ import annotations

from swarmpy.core.routes.request import Request


class Reply:
    """What a router answers by itself: a status, and header lines each ended by CR LF."""

    __slots__ = ("lines", "status", "text")

    def __init__(self, status: int, lines: bytes = b"", text: bytes = b"") -> None:
        """Without a text the page says what the status means."""
        self.status = status
        self.lines = lines
        self.text = text


class Filter:
    """One step of a request on its way to a task."""

    __slots__ = ()

    def apply(self, request: Request, now: float) -> Reply | None:
        """Change the request, or answer it. `now` comes from a clock that only goes on."""
        raise NotImplementedError
