"""The access log: every 5xx response, refusals at a limited rate, and a sample of the rest."""

from __future__ import annotations

from typing import Final

from swarmpy.core.routes.rate_limit import RateLimit
from swarmpy.core.routes.refusals import Refusal
from swarmpy.core.routes.request import Request
from swarmpy.pb.ingress_local_pb2 import IngressRequest, IngressRequests

ENTRIES_MAX: Final = 100
"""Maximum entries between two flushes, so that a flood of errors does not flood the log."""
URL_MAX_BYTES: Final = 4096
REFUSALS_PER_S: Final = 0.1
REFUSAL_BURST: Final = 10
"""Each reason has its own rate, so a scanner's 404s do not hide the other reasons."""


class AccessLog:
    """Buffers entries until they are sent to the daemon."""

    __slots__ = ("_dropped", "_left", "_refusal_rate", "_requests", "every")

    def __init__(self) -> None:
        self.every: int = 100
        """One in this many requests is sampled. 0 disables sampling."""
        self._left: int = 1
        self._requests: list[IngressRequest] = []
        self._dropped: int = 0
        self._refusal_rate = RateLimit(REFUSALS_PER_S, REFUSAL_BURST)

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

    def add_refusal(
        self, request_id: bytes, refusal: Refusal, client: str, now: float
    ) -> IngressRequest | None:
        """Add an entry and return it, unless this reason has been logged too often."""
        if self._refusal_rate.wait_s(refusal.code, now):
            return None
        entry = self.add(request_id, client, refusal.status, refusal.reason)
        entry.refusal = refusal.code
        return entry

    def add(self, request_id: bytes, client: str, status: int, cause: str) -> IngressRequest:
        """Add an entry and return it, so that the caller can fill in more fields."""
        entry = IngressRequest(id=request_id.decode(), client=client, status=status, cause=cause)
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


def describe_request(entry: IngressRequest, request: Request) -> None:
    """Add the method and the URL to an entry."""
    entry.method = request.method[:URL_MAX_BYTES].decode()
    entry.url = request.url[:URL_MAX_BYTES].decode(errors="replace")
