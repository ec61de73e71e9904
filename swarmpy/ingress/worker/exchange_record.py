"""What is known of one request, and its entries in the counters and the access log."""

from swarmpy.core.routes.access_log import SLOW_S
from swarmpy.core.routes.refusals import Refusal
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.upstream import Upstream
from swarmpy.ingress.worker.access_log import describe_request
from swarmpy.ingress.worker.pool import Pool
from swarmpy.ingress.worker.protocols import ResponseHandler
from swarmpy.ingress.worker.route import Route
from swarmpy.ingress.worker.state import WorkerState


class ExchangeRecord(ResponseHandler):
    """The base class of `Exchange`, which keeps these fields current."""

    __slots__ = (
        "_is_open_ended",
        "_tries",
        "_upstream",
        "begun_at",
        "bytes_in",
        "bytes_out",
        "forwarded_at",
        "id",
        "is_request_complete",
        "pool",
        "request",
        "route",
        "router",
        "status",
    )

    def __init__(self, router: WorkerState, request: Request) -> None:
        self.has_response_body = request.method != b"HEAD"
        self.router = router
        self.request = request
        self.id: bytes = router.next_id()
        self.begun_at: float = router.loop.now
        self.forwarded_at: float = 0.0
        """When the latest part of the request was passed to an upstream."""
        self.route: Route | None = None
        self.pool: Pool | None = None
        self.status: int = 0
        """The response status, once the response has started."""
        self.bytes_in: int = 0
        self.bytes_out: int = 0
        self.is_request_complete: bool = True
        """Whether the whole request has been received."""
        self._upstream: Upstream | None = None
        self._tries: int = 0
        self._is_open_ended: bool = False
        """Whether the response is a stream, such as a WebSocket, which is long but not slow."""

    def _record(self, cause: str, refusal: Refusal | None = None) -> None:
        """Update the counters and the access log. `cause` is logged for a 5xx status."""
        route, router, pool = self.route, self.router, self.pool
        stats = router.config.local_stats if pool is None else pool.counts()
        took_s = router.loop.now - self.begun_at
        stats.record(self.status, took_s)
        if route is not None:
            router.config.route_counters[route.id].record(
                self.status, self.bytes_in, self.bytes_out
            )
        is_slow = took_s >= SLOW_S and not self._is_open_ended
        if refusal is not None:
            router.refusals[refusal.code] += 1
        elif not router.log.should_add(self.status, is_slow=is_slow):
            return
        self._log(cause if self.status >= 500 else "", refusal, is_slow=is_slow)

    def _record_abandoned(self) -> None:
        """Log a slow request whose client has left. Its status is 0 if no response had started."""
        if self.router.loop.now - self.begun_at >= SLOW_S and not self._is_open_ended:
            self._log("the connection ended before the response did", None, is_slow=True)

    def _log(self, cause: str, refusal: Refusal | None, *, is_slow: bool) -> None:
        route, now = self.route, self.router.loop.now
        route_id = route.id if route is not None else ""
        client = self.request.forwarded.client
        entry = self.router.log.add(route_id, client, self.status, refusal, now, is_slow=is_slow)
        if entry is None:
            return
        entry.id = self.id.decode()
        if refusal is None:
            entry.cause = cause
        describe_request(entry, self.request)
        entry.took_s, entry.tries = now - self.begun_at, self._tries
        entry.bytes_in, entry.bytes_out = self.bytes_in, self.bytes_out
        entry.route = route.name if route is not None else ""
        entry.upstream = self._upstream.id if self._upstream is not None else ""
