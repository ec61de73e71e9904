"""Proxies one request and its response, independently of the downstream protocol."""

from typing import Final

from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.filter import LocalReply, refused
from swarmpy.core.routes.forward_auth import AuthRequired, ForwardAuthFilter
from swarmpy.core.routes.headers import remove_headers
from swarmpy.core.routes.passwords import Deferred
from swarmpy.core.routes.refusals import Refusal
from swarmpy.core.routes.request import IDEMPOTENT, Request
from swarmpy.core.routes.url import HEALTH_PATH
from swarmpy.ingress.http1.response import ResponseHead
from swarmpy.ingress.http1.upstream import Http1Upstream, Upstream
from swarmpy.ingress.http2.upstream import UpstreamStream
from swarmpy.ingress.worker.auth_request import AuthRequest
from swarmpy.ingress.worker.compression import CompressingDownstream
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.exchange_record import ExchangeRecord
from swarmpy.ingress.worker.local_reply import explained_reply, maintenance_reply
from swarmpy.ingress.worker.mirror import mirror
from swarmpy.ingress.worker.outside import OutsidePool
from swarmpy.ingress.worker.pool import TRIES_MAX, Pool
from swarmpy.ingress.worker.protocols import (
    CAUSES,
    DROPPED,
    GATEWAY_ERROR_OF,
    REFUSED,
    TIMED_OUT,
    Downstream,
)
from swarmpy.ingress.worker.route import Route
from swarmpy.ingress.worker.state import WorkerState

INFORMATIONAL_MAX: Final = 1000
"""Maximum number of 1xx responses before the final response."""
RETRY_BUFFER_MAX_BYTES: Final = 128 << 10
"""Larger requests are not buffered, so they cannot be retried."""
CONNECT_MAX_S: Final = 30.0
"""How long a request waits for a connection if it cannot try another upstream."""
CONTINUE: Final = ResponseHead(100, b"HTTP/1.1 100 Continue\r\n", 0, keep_alive=True)
RETRY_AFTER: Final = b"Retry-After: 1\r\n"


class Exchange(ExchangeRecord):
    """Matches a route, applies its filters, picks an upstream and retries if necessary."""

    __slots__ = (
        "_auth",
        "_avoid",
        "_backend",
        "_downstream",
        "_filtered",
        "_has_continued",
        "_informational_count",
        "_is_aborted",
        "_is_stream",
        "_reserved",
        "_retry_buffer",
        "_sent_at",
        "_unfiltered_path",
        "_was_held",
    )  # fmt: skip

    def __init__(
        self,
        router: WorkerState,
        request: Request,
        downstream: Downstream,
        reserved: list[Http1Upstream],
    ) -> None:
        """`reserved` has the idle upstream connections that only this client may use."""
        super().__init__(router, request)
        self._downstream = downstream
        self._reserved = reserved
        self._backend: Http1Upstream | UpstreamStream | None = None
        self._avoid: Upstream | None = None
        self._auth: AuthRequest | None = None
        self._retry_buffer: bytes | None = None
        """The request so far, kept for as long as it can be retried."""
        self._sent_at: float = 0.0
        self._filtered: int = 0
        """Number of filters that the request has passed."""
        self._unfiltered_path: bytes = b""
        self._is_aborted: bool = False
        self._is_stream: bool = False
        self._has_continued: bool = False
        """Whether the client has been sent status 100."""
        self._was_held: bool = False
        self._informational_count: int = 0

    # --- the request

    def start(self, body: bytes) -> bool:
        """Route the request, with the body received so far. Return False to pause the client."""
        request, config = self.request, self.router.config
        if request.path == HEALTH_PATH:  # neither counted nor logged
            reply = self.router.health()
            self._downstream.send_local_reply(reply, self.id, has_body=self.has_response_body)
            return False
        proxies, peer = config.trusted_proxies, request.forwarded
        if proxies is not None:
            request.forwarded = proxies.resolve(peer, request.headers.hop)
        headers, is_tls = request.headers, request.forwarded.is_tls
        matcher = config.matchers[is_tls]
        rule = matcher.find(
            headers.hop.host, request.path, request.method, headers.lines, request.forwarded.client
        )
        if rule is None:
            is_misdirected = is_tls and not matcher.has_host(headers.hop.host)
            return self._refuse(refusals.UNKNOWN_HOST if is_misdirected else refusals.NO_ROUTE)
        request.matched = rule.path
        self.route = route = config.routes[rule.route]
        self._retry_buffer = body
        self.bytes_in = len(body)
        restricted = config.restricted[is_tls]
        if request.received_path or restricted.has_paths:
            path = route.path_guard.safe_path(request, rule.route, matcher, restricted)
            if path is None:
                return self._refuse(refusals.AMBIGUOUS_PATH)
            request.path = path
        if route.foreign_identity is not None:
            route.foreign_identity.remove_from(request)
        if route.trusted_headers is not None:
            is_trusted = proxies is not None and proxies.contains(peer.client)
            route.trusted_headers.apply(request, is_trusted=is_trusted)
        self._unfiltered_path = request.path
        if route.compression is not None:
            self._downstream = CompressingDownstream(self._downstream, route.compression, request)
        return self._filter(route) if route.filters else self._choose(route)

    def _filter(self, route: Route) -> bool:
        """Apply the remaining filters."""
        while self._filtered < len(route.filters):
            reply = route.filters[self._filtered].apply(self.request, self.router.loop.now)
            if reply is not None:
                if isinstance(reply, AuthRequired):
                    return self._authenticate(reply.auth, route.auth_pools[reply.auth])
                if not isinstance(reply, Deferred):
                    return self._reply(reply)
                if self.router.thread.submit(reply.work, self):
                    return False
                return self._refuse(refusals.OVERLOAD, RETRY_AFTER)
            self._filtered += 1
        return self._choose(route)

    def _authenticate(self, auth: ForwardAuthFilter, pool: Pool) -> bool:
        """Ask the authentication service. `resume` is called with its decision."""
        loop = self.router.loop
        if isinstance(pool, OutsidePool):
            pool.refresh(loop, self.router.resolver)
        self._auth = asked = AuthRequest(loop, auth, pool, self.request, self.id, self)
        asked.resume()
        return False

    def _apply_decision(self, asked: AuthRequest, route: Route) -> bool:
        self._auth = None
        if asked.denial is not None:
            head, body = asked.denial
            self.status, self.bytes_out = head.status, len(body)
            self._downstream.send_response(head, head.lines, head.lines + b"\r\n" + body)
            self._record("the authentication service sent this status")
            self._downstream.on_complete(is_complete=True)
            return False
        if asked.reply is not None:
            return self._reply(asked.reply, asked.cause)
        self._filtered += 1
        return self._filter(route)

    def _choose(self, route: Route) -> bool:
        """Choose a pool and build the upstream request."""
        self.pool = pool = route.pool(self.request)
        if pool is None:
            return self._reply_unavailable()
        if 0 < pool.max_body_bytes < max(self.request.headers.hop.length, self.bytes_in):
            return self._refuse(refusals.BODY_SIZE)
        assert self._retry_buffer is not None
        self._retry_buffer = self.request.head(self.id) + self._retry_buffer
        return self._send(pool, self._retry_buffer)

    def _send(self, pool: Pool, sent: bytes) -> bool:
        loop = self.router.loop
        backend: Http1Upstream | UpstreamStream | None = None
        if self._reserved and (
            own := pool.take_reserved(self._reserved, self.request.forwarded.client)
        ):
            upstream: Upstream | None = own.upstream
            backend = own
        else:
            upstream = pool.pick(self.request, loop.now, self._avoid)
        if upstream is None:
            self._was_held = pool.is_holding
            return False if pool.enqueue(self) else self._reply_unavailable()
        if self.route is not None and self.route.task_prefixes:
            self.route.rewrite_for(upstream.task_id, self.request, self._unfiltered_path)
            sent = self.request.head(self.id) + sent.partition(b"\r\n\r\n")[2]
        upstream.begin()
        self._upstream = upstream
        self._tries += 1
        self._sent_at = self.forwarded_at = loop.now
        if backend is None:
            try:
                backend = pool.connection(loop, upstream, self, self.request)
            except OSError as error:  # out of descriptors, or no route to the host
                self.on_no_response(REFUSED, str(error))
                return False
        self._backend = backend
        return backend.send_request(self, sent, pool.timeout_s)

    def send_body(self, data: bytes) -> bool:
        """Send more of the request body. Return False to pause the client."""
        self.bytes_in += len(data)
        self.forwarded_at = self.router.loop.now
        pool = self.pool
        if pool is not None and 0 < pool.max_body_bytes < self.bytes_in and not self.status:
            self._cancel()
            return self._refuse(refusals.BODY_SIZE)
        if self._retry_buffer is not None:
            # While the request is queued, flow control bounds how much the client can send.
            is_kept = (
                self.is_waiting or len(self._retry_buffer) + len(data) <= RETRY_BUFFER_MAX_BYTES
            )
            self._retry_buffer = self._retry_buffer + data if is_kept else None
        return self._backend is not None and self._backend.send_body(data)

    def resume(self) -> None:
        if self._is_aborted:
            return
        if self.pool is None:
            assert self.route is not None
            if self._auth is None:
                can_continue = self._filter(self.route)
            else:
                can_continue = self._apply_decision(self._auth, self.route)
        elif self._queue_at_successor(self.pool):
            return
        else:
            assert self._retry_buffer is not None
            can_continue = self._send(self.pool, self._retry_buffer)
        if can_continue:
            self._downstream.resume_request()

    def _queue_at_successor(self, pool: Pool) -> bool:
        """Follow the route if `pool` expects no upstream. Return whether the request is queued."""
        if pool.upstreams or pool.is_holding or self.route is None:
            return False
        self.pool = other = self.router.config.successor_pool(self.route, self.request) or pool
        return other.enqueue(self)

    @property
    def is_waiting(self) -> bool:
        """Whether the request is still waiting for an upstream."""
        return self._backend is None

    @property
    def is_unanswered(self) -> bool:
        """Whether the whole request was passed to an upstream, whose response has not started."""
        return not self.status and self.is_request_complete and self._backend is not None

    @property
    def is_sending(self) -> bool:
        """Whether the upstream has yet to accept the connection or a part of the request."""
        return self._backend is not None and self._backend.has_unsent

    def buffered_bytes(self) -> int:
        """Return how much of the request is in memory."""
        request = self.request
        size = len(request.path) + len(request.query) + len(request.lines)
        size += 0 if self._retry_buffer is None else len(self._retry_buffer)
        return size + (0 if self._backend is None else self._backend.buffered_bytes())

    @property
    def owes_continue(self) -> bool:
        """Whether the client waits for status 100, and the upstream has not sent it."""
        if not self.request.headers.hop.expects_continue or self.is_request_complete:
            return False
        return not (self._has_continued or self.bytes_in or self.status)

    def send_continue(self) -> bool:
        """Send status 100, at most once. Return False to pause the upstream."""
        if self._has_continued:
            return True
        self._has_continued = True
        return self._downstream.send_response(CONTINUE, CONTINUE.lines, CONTINUE.lines + b"\r\n")

    def awaits_connection(self) -> bool:
        pool, upstream, now = self.pool, self._upstream, self.router.loop.now
        assert pool is not None
        assert upstream is not None
        if upstream.is_removed or now - self._sent_at >= min(CONNECT_MAX_S, pool.timeout_s):
            return False
        if len(pool.upstreams) == 1 or self._retry_buffer is None:
            return True
        return self._tries >= TRIES_MAX or pool.budget.is_exhausted(now)

    def on_queue_timeout(self) -> bool:
        """Respond with 503 because no upstream had capacity in time, unless the request is held.

        Return whether it keeps waiting, which it also does for one timeout after its hold.
        """
        asked = self._auth
        if asked is not None:
            if self.router.loop.now < asked.deadline:
                return True
            self._cancel()
            return self._reply(asked.timeout_reply(), asked.cause)
        was_held, self._was_held = self._was_held, self.pool is not None and self.pool.is_holding
        if was_held or self._was_held:
            return True
        self._cancel()
        return self._refuse(refusals.OVERLOAD, RETRY_AFTER)

    def abort(self) -> None:
        """Abort the exchange, for example after a client disconnect or a malformed request."""
        self._cancel()
        self._record_abandoned()

    def _cancel(self) -> None:
        """Stop waiting for the upstream, the queue or the authentication service."""
        self._is_aborted = True
        if self._backend is not None:
            self._backend.abandon()
            self._release_upstream()
        elif self.pool is not None:
            self.pool.dequeue(self)
        elif self._auth is not None:
            self._auth.cancel()

    # --- the response

    def resume_request(self) -> None:
        self._downstream.resume_request()

    def resume_response(self) -> None:
        """Resume reading the response: the client has consumed everything so far."""
        if self._backend is not None:
            self._backend.read(more=True)

    def relay(self, data: bytes) -> bool:
        self.bytes_out += len(data)
        return self._downstream.relay(data)

    def sink(self, size: int) -> Connection | None:
        sink = self._downstream.sink()
        self.bytes_out += size if sink is not None else 0
        return sink

    def on_response(self, response: ResponseHead, received: bytes) -> bool:
        pool, upstream, request = self.pool, self._upstream, self.request
        if response.status < 200:
            self._informational_count += 1
            if self._informational_count > INFORMATIONAL_MAX:
                raise MalformedMessage("too many informational responses")
            if response.status == 100:
                return self.send_continue()
            if response.status != 101:
                return self._downstream.send_response(response, response.lines, received)
            if not request.headers.hop.upgrade:
                raise MalformedMessage("101 response to a request without Upgrade")
        assert pool is not None
        assert upstream is not None
        self.status = response.status
        if self.route is not None and self.route.mirrors:
            self._mirror(self.route)
        self._retry_buffer = None
        now = self.router.loop.now
        pool.record_response(upstream, now, now - self._sent_at, response.status)
        if response.is_stream:
            self._is_stream = self._is_open_ended = True
            pool.record_stream(upstream)
        self.bytes_out = len(received) - response.size
        lines = response.lines
        if request.response_removed:
            lines = remove_headers(lines[:-2], request.response_removed) + b"\r\n"
        if request.response_lines or request.response_cookie:
            lines += request.response_lines + request.response_cookie
        return self._downstream.send_response(response, lines, received)

    def _mirror(self, route: Route) -> None:
        if self._retry_buffer is not None and self.is_request_complete and self.status != 101:
            for pool in route.mirrors_due():
                mirror(self.router.loop, pool, self.request, self._retry_buffer)

    def on_response_end(self) -> None:
        backend = self._backend
        assert backend is not None
        if self.is_request_complete:
            backend.release(self.request, self._reserved)
        else:
            backend.close()
        self._release_upstream()
        self._record("the task sent this status")
        self._downstream.on_complete(is_complete=True)

    def on_truncated(self) -> None:
        self._release_upstream()
        self._record("the task's response is incomplete or invalid")
        self._downstream.on_complete(is_complete=False)

    def on_no_response(self, reason: int, detail: str = "") -> None:
        pool, upstream, backend = self.pool, self._upstream, self._backend
        assert pool is not None
        assert upstream is not None
        now = self.router.loop.now
        if (
            reason == TIMED_OUT
            and not self.is_request_complete
            and backend is not None
            and not backend.has_unsent
        ):
            self._release_upstream()  # the client stalled, not the upstream
            self._refuse(refusals.BODY_TIMEOUT)
            return
        is_stale = backend is not None and backend.is_reused and reason in {REFUSED, DROPPED}
        if is_stale:
            upstream.close_idle()  # a stale pooled connection; the others are likely stale too
        else:
            self._avoid = upstream
            pool.record_failure(upstream, now, now - self._sent_at, reason)
        self._release_upstream()
        sent = self._retry_buffer
        adds_no_load = is_stale and reason == REFUSED
        can_retry = self._is_worth_retrying(reason)
        if sent is not None and can_retry and (adds_no_load or pool.may_retry(now)):
            if self._send(pool, sent):
                self._downstream.resume_request()
        else:
            self._reply_gateway_error(reason, detail, is_tls=upstream.tls is not None)

    def _reply_gateway_error(self, reason: int, detail: str, *, is_tls: bool) -> None:
        cause = CAUSES[reason]
        if is_tls and reason == REFUSED:
            cause += ", or its TLS handshake or certificate check failed"
        error = GATEWAY_ERROR_OF.get(reason, 0)
        reply = explained_reply(502 if error else 504, cause.encode(), self.id)
        self._reply(reply, f"{cause}: {detail}" if detail else cause, error)

    def _is_worth_retrying(self, reason: int) -> bool:
        if self._tries >= TRIES_MAX:
            return False
        if reason == REFUSED:
            return self.router.loop.now - self._sent_at < CONNECT_MAX_S
        return reason == DROPPED and self.request.method in IDEMPOTENT

    def _release_upstream(self) -> None:
        assert self._upstream is not None
        assert self.pool is not None
        if not self.status and self.is_unanswered:  # most have a status, and skip the call
            self.pool.record_unanswered(self.forwarded_at, self.router.loop.now)
        self._backend = None
        if self._is_stream:
            self._is_stream = False
            self.pool.release_stream(self._upstream)
        else:
            self.pool.release(self._upstream)

    def _reply_unavailable(self) -> bool:
        """Respond with 503 to a request that has passed the filters, and that no task can take."""
        route, pool = self.route, self.pool
        if pool is not None and pool.upstreams:
            return self._refuse(refusals.OVERLOAD, RETRY_AFTER)
        if route is None or not route.maintenance_page:
            return self._refuse(refusals.NO_TASK, RETRY_AFTER)
        return self._reply(maintenance_reply(route.maintenance_page))

    def _refuse(self, refusal: Refusal, lines: bytes = b"") -> bool:
        return self._reply(refused(refusal, lines))

    def _reply(self, reply: LocalReply, cause: str = "", gateway_error: int = 0) -> bool:
        if self.pool is not None:
            counts = self.pool.counts().local_replies
            counts[gateway_error] = counts.get(gateway_error, 0) + 1
        self.status = reply.status
        self._downstream.send_local_reply(reply, self.id, has_body=self.has_response_body)
        self._record(cause, reply.refusal)
        return False
