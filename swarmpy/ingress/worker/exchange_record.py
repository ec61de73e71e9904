"""What is known of one request, and its entries in the counters and the access log."""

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
        if refusal is not None:
            router.refusals[refusal.code] += 1
        elif not router.log.should_add(self.status):
            return
        route_id = route.id if route is not None else ""
        client = self.request.forwarded.client
        entry = router.log.add(route_id, client, self.status, refusal, router.loop.now)
        if entry is not None:
            entry.id = self.id.decode()
            if refusal is None and self.status >= 500:
                entry.cause = cause
            describe_request(entry, self.request)
            entry.took_s, entry.tries = took_s, self._tries
            entry.bytes_in, entry.bytes_out = self.bytes_in, self.bytes_out
            entry.route = route.name if route is not None else ""
            entry.upstream = self._upstream.id if self._upstream is not None else ""
