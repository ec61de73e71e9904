"""Request mirroring: sends a copy of a request to another service and discards the response."""

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.response import ResponseHead
from swarmpy.ingress.http1.upstream import Http1Upstream, Upstream
from swarmpy.ingress.http2.upstream import UpstreamStream
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.pool import Pool
from swarmpy.ingress.worker.protocols import REFUSED, ResponseHandler


def mirror(loop: Loop, pool: Pool, request: Request, sent: bytes) -> None:
    """Send a complete request to an upstream of the pool if one has capacity. Never retries."""
    upstream = pool.picker.pick(loop.now, request.forwarded.client, None)
    if upstream is not None:
        MirroredRequest(loop, pool, upstream, request).send(sent)


class MirroredRequest(ResponseHandler):
    """Discards the response but records the usual statistics, which is the point of mirroring."""

    __slots__ = ("_backend", "_loop", "_pool", "_request", "_sent_at", "_status", "_upstream")

    def __init__(self, loop: Loop, pool: Pool, upstream: Upstream, request: Request) -> None:
        self._request = request
        self._loop = loop
        self._pool = pool
        self._upstream = upstream
        self._backend: Http1Upstream | UpstreamStream | None = None
        self._sent_at: float = loop.now
        self._status: int = 502

    def send(self, sent: bytes) -> None:
        pool, request = self._pool, self._request
        self.has_response_body = request.method != b"HEAD"
        self._upstream.begin()
        try:
            self._backend = pool.connection(self._loop, self._upstream, self, request)
        except OSError:
            self.on_no_response(REFUSED)
        else:
            self._backend.send_request(self, sent, pool.timeout_s)

    def on_response(self, response: ResponseHead, received: bytes) -> bool:
        if response.status >= 200:
            now, self._status = self._loop.now, response.status
            self._pool.record_response(self._upstream, now, now - self._sent_at, response.status)
        elif response.status == 101:
            raise MalformedMessage("a mirrored request cannot be upgraded")
        return True

    def relay(self, data: bytes) -> bool:
        if self._loop.now - self._sent_at > self._pool.timeout_s:
            raise MalformedMessage("response to a mirrored request timed out")
        return True

    def sink(self, size: int) -> None:
        """Return None: the body is discarded."""

    def resume_request(self) -> None:
        """Do nothing: the whole request was sent at once."""

    def on_response_end(self) -> None:
        assert self._backend is not None
        self._backend.release(self._request)
        self._finish()

    def on_no_response(self, reason: int, detail: str = "") -> None:
        now = self._loop.now
        self._pool.record_failure(self._upstream, now, now - self._sent_at, reason)
        self._finish()

    def on_truncated(self) -> None:
        self._finish()

    def _finish(self) -> None:
        self._pool.release(self._upstream)
        self._pool.counts().record(self._status, self._loop.now - self._sent_at)
