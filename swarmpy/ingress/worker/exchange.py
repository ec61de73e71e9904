"""Proxies one request and its response, independently of the downstream protocol."""

from __future__ import annotations

from typing import Final

from swarmpy.core.routes.errors import Malformed
from swarmpy.core.routes.filter import Reply
from swarmpy.core.routes.headers import without
from swarmpy.core.routes.passwords import Later
from swarmpy.core.routes.request import IDEMPOTENT, Request
from swarmpy.ingress.http1.response import AnswerHead
from swarmpy.ingress.http1.upstream import Backend, Upstream
from swarmpy.ingress.http2.upstream import Call
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.mirror import mirror
from swarmpy.ingress.worker.pool import Pool
from swarmpy.ingress.worker.protocols import DROPPED, LATE, REFUSED, Asker, Front
from swarmpy.ingress.worker.route import Route
from swarmpy.ingress.worker.state import Router

TRIES_MAX: Final = 3
NEWS_MAX: Final = 100
"""Maximum number of 1xx responses before the final response."""
REPEAT_MAX_BYTES: Final = 128 << 10
"""Larger requests are not buffered, so they cannot be retried."""
TRY_LATER: Final = b"Retry-After: 1\r\n"


class Exchange(Asker):
    """Matches a route, applies its filters, picks an upstream and retries if necessary."""

    __slots__ = (
        "_avoid", "_backend", "_filtered", "_front", "_is_over", "_news", "_pool", "_sent",
        "_sent_at", "_tries", "_upstream", "begun_at", "bytes_in", "bytes_out", "id", "is_asked",
        "request", "route", "router", "status",
    )  # fmt: skip

    def __init__(self, router: Router, request: Request, front: Front) -> None:
        self._front = front
        self.has_answer_body = request.method != b"HEAD"
        self.router = router
        self.request = request
        self.id: bytes = router.next_id()
        self.begun_at: float = router.loop.now
        self.route: Route | None = None
        self.status: int = 0
        """The response status, once the response has started."""
        self.bytes_in: int = 0
        self.bytes_out: int = 0
        self.is_asked: bool = True
        """Whether the whole request has been received."""
        self._pool: Pool | None = None
        self._upstream: Upstream | None = None
        self._backend: Backend | Call | None = None
        self._avoid: Upstream | None = None
        self._sent: bytes | None = None
        """The request so far, kept for as long as it can be retried."""
        self._sent_at: float = 0.0
        self._filtered: int = 0
        """Number of filters that the request has passed."""
        self._is_over: bool = False
        self._tries: int = 0
        self._news: int = 0

    # --- the request

    def start(self, body: bytes) -> bool:
        """Route the request, with the body received so far. Return False to pause the client."""
        request, site = self.request, self.router.site
        headers, is_tls = request.headers, request.forwarded.is_tls
        matcher = site.matchers[is_tls]
        rule = matcher.find(
            headers.hop.host, request.path, request.method, headers.lines, request.forwarded.client
        )
        if rule is None:
            return self._reply(Reply(404 if not is_tls or matcher.knows(headers.hop.host) else 421))
        request.matched = rule.path
        self.route = route = site.routes[rule.route]
        self._sent = body
        self.bytes_in = len(body)
        return self._filter(route) if route.filters else self._choose(route)

    def _filter(self, route: Route) -> bool:
        """Apply the remaining filters."""
        while self._filtered < len(route.filters):
            reply = route.filters[self._filtered].apply(self.request, self.router.loop.now)
            if isinstance(reply, Later):
                if self.router.thread.do(reply.work, self):
                    return False
                reply = Reply(503, TRY_LATER)
            if reply is not None:
                return self._reply(reply)
            self._filtered += 1
        return self._choose(route)

    def _choose(self, route: Route) -> bool:
        """Choose a pool and build the upstream request."""
        self._pool = pool = route.pool(self.request)
        if pool is None:
            return self._reply(Reply(503, TRY_LATER))
        if 0 < pool.max_body_bytes < max(self.request.headers.hop.length, self.bytes_in):
            return self._reply(Reply(413))
        assert self._sent is not None
        self._sent = self.request.head(self.id) + self._sent
        return self._send(pool, self._sent)

    def _send(self, pool: Pool, sent: bytes) -> bool:
        loop = self.router.loop
        upstream = pool.next(self.request, loop.now, self._avoid)
        if upstream is None:
            return False if pool.wait(self) else self._reply(Reply(503, TRY_LATER))
        upstream.begin()
        self._upstream = upstream
        self._tries += 1
        self._sent_at = loop.now
        try:
            self._backend = backend = pool.connection(loop, upstream, self, self.request)
        except OSError:  # out of descriptors, or no route to the host
            self.unanswered(REFUSED)
            return False
        return backend.ask(self, sent, pool.timeout_s)

    def more(self, data: bytes) -> bool:
        """Send more of the request body. Return False to pause the client."""
        self.bytes_in += len(data)
        pool = self._pool
        if pool is not None and 0 < pool.max_body_bytes < self.bytes_in and not self.status:
            self.give_up()
            return self._reply(Reply(413))
        if self._sent is not None:
            # While the request is queued, flow control bounds how much the client can send.
            is_kept = self.is_waiting or len(self._sent) + len(data) <= REPEAT_MAX_BYTES
            self._sent = self._sent + data if is_kept else None
        return self._backend is not None and self._backend.more(data)

    def go_on(self) -> None:
        if self._is_over:
            return
        if self._pool is None:
            assert self.route is not None
            may_go_on = self._filter(self.route)
        else:
            assert self._sent is not None
            may_go_on = self._send(self._pool, self._sent)
        if may_go_on:
            self._front.has_room()

    @property
    def is_waiting(self) -> bool:
        """Whether the request is still waiting for an upstream."""
        return self._backend is None

    def wait_no_more(self) -> None:
        """Respond with 503 because no upstream had capacity in time."""
        self.give_up()
        self._reply(Reply(503, TRY_LATER))

    def give_up(self) -> None:
        """Abort the exchange, for example after a client disconnect or a malformed request."""
        self._is_over = True
        if self._backend is not None:
            self._backend.abandon()
            self._leave_upstream()
        elif self._pool is not None:
            self._pool.forget(self)

    # --- the response

    def has_room(self) -> None:
        self._front.has_room()

    def take_more(self) -> None:
        """Resume reading the response: the client has consumed everything so far."""
        if self._backend is not None:
            self._backend.read(more=True)

    def relay(self, data: bytes) -> bool:
        self.bytes_out += len(data)
        return self._front.relay(data)

    def sink(self, size: int) -> Connection | None:
        sink = self._front.sink()
        self.bytes_out += size if sink is not None else 0
        return sink

    def begin(self, answer: AnswerHead, came: bytes) -> bool:
        pool, upstream, request = self._pool, self._upstream, self.request
        if answer.status < 200:
            self._news += 1
            if self._news > NEWS_MAX:
                raise Malformed("too many informational responses", 502)
            if answer.status != 101:
                return self._front.show(answer, answer.lines, came)
            if not request.headers.hop.upgrade:
                raise Malformed("101 response to a request without Upgrade", 502)
        assert pool is not None
        assert upstream is not None
        self.status = answer.status
        if self.route is not None and self.route.mirrors:
            self._mirror(self.route)
        self._sent = None
        now = self.router.loop.now
        pool.answered(upstream, now, now - self._sent_at, answer.status)
        self.bytes_out = len(came) - answer.size
        lines = answer.lines
        if request.answer_without:
            lines = without(lines[:-2], request.answer_without) + b"\r\n"
        if request.answer_lines or request.answer_cookie:
            lines += request.answer_lines + request.answer_cookie
        return self._front.show(answer, lines, came)

    def _mirror(self, route: Route) -> None:
        if self._sent is not None and self.is_asked and self.status != 101:
            for pool in route.mirrors_due():
                mirror(self.router.loop, pool, self.request, self._sent)

    def end(self) -> None:
        backend = self._backend
        assert backend is not None
        if self.is_asked:
            backend.release()
        else:
            backend.close()
        self._leave_upstream()
        self._note()
        self._front.over(is_whole=True)

    def broken(self) -> None:
        self._leave_upstream()
        self._note()
        self._front.over(is_whole=False)

    def unanswered(self, why: int) -> None:
        pool, upstream, backend = self._pool, self._upstream, self._backend
        assert pool is not None
        assert upstream is not None
        now = self.router.loop.now
        if why == LATE and not self.is_asked and backend is not None and not backend.has_unsent:
            self._leave_upstream()  # the client stalled, not the upstream
            self._reply(Reply(408))
            return
        if backend is not None and backend.is_used and why in {REFUSED, DROPPED}:
            upstream.hang_up()  # a stale pooled connection; the others are likely stale too
        else:
            self._avoid = upstream
            pool.unanswered(upstream, now, now - self._sent_at, why)
        self._leave_upstream()
        sent = self._sent
        if (
            sent is not None
            and self._tries < TRIES_MAX
            and (why == REFUSED or (why == DROPPED and self.request.method in IDEMPOTENT))
            and pool.may_retry(now)
        ):
            if self._send(pool, sent):
                self._front.has_room()
        else:
            self._reply(Reply(504 if why == LATE else 502))

    def _leave_upstream(self) -> None:
        assert self._upstream is not None
        assert self._pool is not None
        self._backend = None
        self._pool.left(self._upstream)

    def _reply(self, reply: Reply) -> bool:
        self.status = reply.status
        self._front.show_reply(reply, self.id, has_body=self.has_answer_body)
        self._note()
        return False

    def _note(self) -> None:
        """Update the counters and, if the request is selected, the access log."""
        route, router, pool = self.route, self.router, self._pool
        served = router.site.itself if pool is None else pool.counts()
        took_s = router.loop.now - self.begun_at
        served.note(self.status, took_s)
        if route is not None:
            router.site.tallies[route.id].note(self.status, self.bytes_in, self.bytes_out)
        if router.log.wants(self.status):
            told = router.log.add(self.id, self.request, self.status, took_s)
            told.bytes_in, told.bytes_out, told.tries = self.bytes_in, self.bytes_out, self._tries
            told.route = route.name if route is not None else ""
            told.upstream = self._upstream.id if self._upstream is not None else ""
