"""Asks a forward authentication service about one request."""

from typing import Final

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.filter import LocalReply
from swarmpy.core.routes.forward_auth import ForwardAuthFilter
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.body import CHUNKED, ChunkedParser
from swarmpy.ingress.http1.response import ResponseHead
from swarmpy.ingress.http1.upstream import Http1Upstream, Upstream
from swarmpy.ingress.http2.upstream import UpstreamStream
from swarmpy.ingress.worker.local_reply import explained_reply
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.pool import TRIES_MAX, Pool
from swarmpy.ingress.worker.protocols import DROPPED, REFUSED, TIMED_OUT, ResponseHandler

TIMEOUT_S: Final = 60.0
"""For the whole decision, including the wait for a task and any retries."""
BODY_MAX_BYTES: Final = 4 << 20
"""The response is buffered, so that a truncated one neither admits nor reaches the client."""


class AuthRequest(ResponseHandler):
    """Resumes `waiter` once. The request is admitted if `reply` and `denial` are then None."""

    __slots__ = (
        "_auth", "_backend", "_body", "_chunks", "_id", "_loop", "_pool", "_received_bytes",
        "_request", "_response", "_sent_at", "_tries", "_upstream", "_waiter", "cause", "deadline",
        "denial", "reply",
    )  # fmt: skip

    def __init__(
        self,
        loop: Loop,
        auth: ForwardAuthFilter,
        pool: Pool,
        request: Request,
        request_id: bytes,
        waiter: ResponseHandler,
    ) -> None:
        self.has_response_body = True
        self._loop = loop
        self._auth = auth
        self._pool = pool
        self._request = request
        self._id = request_id
        self._waiter = waiter
        self._upstream: Upstream | None = None
        self._backend: Http1Upstream | UpstreamStream | None = None
        self._tries: int = 0
        self._sent_at: float = 0.0
        self._response: ResponseHead | None = None
        self._chunks: ChunkedParser | None = None
        self._body: list[bytes] = []
        self._received_bytes: int = 0
        self.deadline: float = loop.now + TIMEOUT_S
        self.reply: LocalReply | None = LocalReply(503)
        """The router's own response: an error, or the redirect to the sign-in page."""
        self.denial: tuple[ResponseHead, bytes] | None = None
        """The service's response for the client: its head and its body."""
        self.cause: str = ""
        """Why `reply` is an error, for the access log."""

    def resume(self) -> None:
        """Send the request, or queue it until the service has capacity."""
        loop, pool = self._loop, self._pool
        upstream = pool.pick(self._request, loop.now, self._upstream)
        if upstream is None:
            if not pool.enqueue(self):
                self._fail(503, b"is not available")
            return
        upstream.begin()
        self._upstream, self._sent_at = upstream, loop.now
        self._tries += 1
        try:
            self._backend = backend = pool.connection(loop, upstream, self, self._request)
        except OSError:
            self.on_no_response(REFUSED)
            return
        backend.send_request(self, self._auth.head(self._request, self._id), TIMEOUT_S)

    def cancel(self) -> None:
        """Give up without resuming the waiter."""
        if self._backend is None:
            self._pool.dequeue(self)
        else:
            self._backend.abandon()
            self._release()

    def timeout_reply(self) -> LocalReply:
        return self._error(504, b"did not respond in time")

    def on_response(self, response: ResponseHead, received: bytes) -> bool:
        has_unclear_identity = response.status < 300 and response.has_repaired_headers
        if response.status == 101 or has_unclear_identity:
            raise MalformedMessage("invalid response of the authentication service")
        if response.status < 200:
            return True
        assert self._upstream is not None
        now = self._loop.now
        self._pool.record_response(self._upstream, now, now - self._sent_at, response.status)
        self._response = response
        self._chunks = ChunkedParser() if response.length == CHUNKED else None
        return self.relay(received[response.size :])

    def relay(self, data: bytes) -> bool:
        self._received_bytes += len(data)
        if self._received_bytes > BODY_MAX_BYTES:
            raise MalformedMessage("response of the authentication service is too large")
        if self._chunks is None:
            self._body.append(data)
        else:
            self._chunks.find_end(data, 0, self._body)
        return True

    def sink(self, size: int) -> None:
        """Return None: the body is buffered."""

    def resume_request(self) -> None:
        """Do nothing: the whole request was sent at once."""

    def on_response_end(self) -> None:
        response, auth, request = self._response, self._auth, self._request
        assert response is not None
        assert self._backend is not None
        self._backend.release(request)
        self._release()
        if response.status < 300:
            auth.admit(request, response.lines)
            self.reply = None
        elif response.status == 401 and (redirect := auth.sign_in(request, response.lines)):
            self.reply = redirect
        else:
            body = b"".join(self._body)
            lines = b"HTTP/1.1%b\r\n%bContent-Length: %d\r\n%b" % (
                response.lines.partition(b"\r")[0][8:],
                auth.denial_lines(response.lines),
                len(body),
                request.response_lines,
            )
            body = b"" if request.method == b"HEAD" else body
            self.denial = ResponseHead(response.status, lines, len(body), keep_alive=True), body
        self._waiter.resume()

    def on_no_response(self, reason: int, detail: str = "") -> None:
        pool, upstream, backend, now = self._pool, self._upstream, self._backend, self._loop.now
        assert upstream is not None
        is_retriable = reason in {REFUSED, DROPPED}
        if is_retriable and backend is not None and backend.is_reused:
            upstream.close_idle()  # a stale pooled connection; the others are likely stale too
        else:
            pool.record_failure(upstream, now, now - self._sent_at, reason)
        self._release()
        if is_retriable and self._tries < TRIES_MAX and pool.may_retry(now):
            self.resume()
        elif reason == TIMED_OUT:
            self.reply = self.timeout_reply()
            self._waiter.resume()
        else:
            problem = b"cannot be reached" if is_retriable else b"sent an invalid response"
            self._fail(502, problem + (f": {detail}".encode() if detail else b""))

    def on_truncated(self) -> None:
        self._release()
        self._fail(502, b"sent a response that is incomplete, invalid or too large")

    def _release(self) -> None:
        assert self._upstream is not None
        self._backend = None
        self._pool.release(self._upstream)

    def _fail(self, status: int, problem: bytes) -> None:
        self.reply = self._error(status, problem)
        self._waiter.resume()

    def _error(self, status: int, problem: bytes) -> LocalReply:
        self.cause = f"the authentication service {problem.decode()}"
        return explained_reply(status, self.cause.encode(), self._id)
