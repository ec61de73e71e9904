"""The access log: every 5xx response and a sample of the others."""

from __future__ import annotations

from typing import Final

from swarmpy.core.routes.request import Request
from swarmpy.pb.ingress_local_pb2 import IngressRequest, IngressRequests

ENTRIES_MAX: Final = 100
"""Maximum entries between two flushes, so that a flood of errors does not flood the log."""


class AccessLog:
    """Buffers entries until they are sent to the daemon."""

    __slots__ = ("_dropped", "_left", "_requests", "every")

    def __init__(self) -> None:
        self.every: int = 100
        """One in this many requests is sampled. 0 disables sampling."""
        self._left: int = 1
        self._requests: list[IngressRequest] = []
        self._dropped: int = 0

    def should_log(self, status: int) -> bool:
        """Return whether to `add` a request with this response status."""
        self._left -= 1
        if self._left <= 0 < self.every:
            self._left = self.every
        elif status < 500:
            return False
        if len(self._requests) < ENTRIES_MAX:
            return True
        self._dropped += 1
        return False

    def add(
        self, request_id: bytes, request: Request, status: int, took_s: float
    ) -> IngressRequest:
        """Add an entry and return it, so that the caller can fill in more fields."""
        entry = IngressRequest(
            id=request_id.decode(),
            client=request.forwarded.client,
            method=request.method.decode(),
            url=request.url.decode(errors="replace"),
            status=status,
            took_s=took_s,
        )
        self._requests.append(entry)
        return entry

    def flush(self) -> IngressRequests | None:
        """Return the buffered entries and clear the buffer."""
        if not self._requests:
            return None
        batch = IngressRequests(requests=self._requests, untold=self._dropped)
        self._requests = []
        self._dropped = 0
        return batch
