"""The upstreams behind one service port, with sticky sessions, a retry budget and a queue."""

from collections.abc import Mapping, Sequence
from hashlib import blake2b
from typing import Final

from swarmpy.core.network.proxy_protocol import encode_proxy_header
from swarmpy.core.routes.rate_limit import RetryBudget
from swarmpy.core.routes.reports.stats import RequestStats
from swarmpy.core.routes.reports.unanswered import Waits
from swarmpy.core.routes.request import IDEMPOTENT, Request
from swarmpy.ingress.http1.upstream import Http1Upstream, Upstream
from swarmpy.ingress.http2.upstream import UpstreamStream, open_stream
from swarmpy.ingress.worker.balancing import Picker
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.protocols import REFUSED, ResponseHandler
from swarmpy.pb.http_pb2 import HTTP_VERSION_2, BackendPolicy

TRIES_MAX: Final = 3
IN_FLIGHT_MAX: Final = 16_384
TIMEOUT_S: Final = 600.0
QUEUE_MAX: Final = 256
"""Maximum requests queued for upstream capacity. Further requests are rejected at once."""
QUEUE_TIMEOUT_S: Final = 5.0
"""How long a request may stay in the queue."""
HELD_MAX: Final = 16_384
"""Maximum requests that wait for the pool's next task. Further requests are rejected at once."""
RELEASE_FIRST: Final = 4
"""Held requests forwarded at once to a new task. More could overflow its listen backlog."""
FRESH_S: Final = 1.0
"""A connection idle for longer may be closing, so it only carries idempotent requests."""
GATEWAY_ERRORS: Final = range(502, 505)
NOT_ANSWERED: Final = -1.0
_NO_UPSTREAMS: Final[Mapping[bytes, Upstream]] = {}


class Pool:
    """One pool. Its retry budget and queue persist when its upstreams change."""

    __slots__ = (
        "_cookie",
        "_pending_resumes",
        "_pinned",
        "_release_count",
        "_seed",
        "_sends_proxy_header",
        "_uses_http2",
        "_waiting",
        "abandoned",
        "answered_at",
        "budget",
        "is_holding",
        "max_body_bytes",
        "name",
        "picker",
        "retries",
        "stats",
        "timeout_s",
        "upstreams",
    )

    def __init__(self, name: str, seed: int) -> None:
        """`name` is the display name, "service:port"."""
        self.name = name
        self._seed = seed
        self.stats: RequestStats | None = None
        """Allocated at the first response, because most pools of a large table are idle."""
        self.answered_at: float = NOT_ANSWERED
        """When a task last began a response."""
        self.abandoned: Waits | None = None
        """The requests that were sent since then, and have ended without a response."""
        self.retries: int = 0
        self._waiting: dict[ResponseHandler, None] = {}
        """The queue, oldest first."""
        self._pending_resumes: int = 0
        self.budget = RetryBudget()
        self.update(BackendPolicy(), [])

    def update(
        self, policy: BackendPolicy, upstreams: Sequence[Upstream], *, hold: bool = False
    ) -> None:
        """Replace the policy and the upstreams. With `hold`, requests wait if there are none."""
        self.upstreams = upstreams
        self.is_holding: bool = hold and not upstreams
        self.picker = Picker(
            upstreams, policy.balancing, policy.max_in_flight or IN_FLIGHT_MAX, self._seed
        )
        self._cookie: bytes = policy.sticky_cookie.encode()
        self._pinned = (
            {_cookie_of(one.id): one for one in upstreams} if self._cookie else _NO_UPSTREAMS
        )
        """Upstreams by sticky cookie value."""
        self.timeout_s: float = policy.timeout_s or TIMEOUT_S
        self._uses_http2: bool = policy.version == HTTP_VERSION_2
        self._sends_proxy_header: bool = policy.send_proxy_protocol
        """With the PROXY protocol, each request needs its own connection."""
        self.max_body_bytes: int = policy.max_body_bytes
        self._release_count: int = RELEASE_FIRST
        self.release_held()

    # --- picking an upstream

    def sticky_upstream(self, request: Request) -> Upstream | None:
        """Return the upstream that the client's sticky cookie names, if it is in this pool."""
        if self._pinned:
            for part in request.headers.cookie.split(b";"):
                name, _, value = part.strip().partition(b"=")
                if name == self._cookie:
                    return self._pinned.get(value)
        return None

    def pick(self, request: Request, now: float, avoid: Upstream | None) -> Upstream | None:
        """Pick an upstream, using `avoid` only as a last resort. None if all are at capacity."""
        if not self._cookie:
            return self.picker.pick(now, request.forwarded.client, avoid)
        sticky = self.sticky_upstream(request)
        if sticky is not None and sticky is not avoid and self.picker.is_usable(sticky, now):
            return sticky
        upstream = self.picker.pick(now, request.forwarded.client, avoid)
        if upstream is not None:
            secure = b"; Secure" if request.forwarded.is_tls else b""
            request.response_cookie = b"Set-Cookie: %b=%b; Path=/; HttpOnly; SameSite=Lax%b\r\n" % (
                self._cookie,
                _cookie_of(upstream.id),
                secure,
            )
        return upstream

    def take_reserved(self, reserved: list[Http1Upstream], client: str) -> Http1Upstream | None:
        """Remove and return a connection to one of the upstreams that `client` has authenticated.

        A trusted proxy sends the requests of many clients over one connection.
        """
        for one in reversed(reserved):
            if one.client == client and one.upstream in self.upstreams:
                reserved.remove(one)
                return one
        return None

    def connection(
        self, loop: Loop, upstream: Upstream, handler: ResponseHandler, request: Request
    ) -> Http1Upstream | UpstreamStream:
        """Return an idle or new connection, or a stream. Raises OSError if it cannot connect."""
        if self._uses_http2 and not request.headers.hop.upgrade:  # HTTP/2 has no Upgrade
            return open_stream(loop, upstream, handler, request)
        if self._sends_proxy_header:
            forwarded = request.forwarded
            return Http1Upstream(
                loop,
                upstream,
                encode_proxy_header(forwarded.client, forwarded.client_port, forwarded.port),
            )
        idle = upstream.idle
        if idle and (request.method in IDEMPOTENT or loop.now - idle[-1].idle_since < FRESH_S):
            return idle.pop()
        return Http1Upstream(loop, upstream)

    def ejected_count(self, now: float) -> int:
        """Return the number of ejected or unhealthy upstreams."""
        return sum(bool(one.ejection_reason(now)) for one in self.upstreams)

    # --- recording results

    def counts(self) -> RequestStats:
        """Return the pool's request statistics."""
        if self.stats is None:
            self.stats = RequestStats()
        return self.stats

    def record_response(self, upstream: Upstream, now: float, took_s: float, status: int) -> None:
        self.answered_at, self.abandoned = now, None
        self.budget.record_request()
        is_error = status >= 500 and self._count_error(upstream, status)
        if upstream.record_response(now, took_s, is_error=is_error):
            self.picker.try_eject(upstream, now)

    def _count_error(self, upstream: Upstream, status: int) -> bool:
        """Count a task's 5xx response. Return whether it also counts toward an ejection."""
        stats = self.counts()
        stats.task_unavailable += status == 503
        stats.task_bad_gateway += status == 502
        stats.task_errors += status != 503
        upstream.server_errors += 1
        return status in GATEWAY_ERRORS

    def record_failure(self, upstream: Upstream, now: float, took_s: float, reason: int) -> None:
        """Record a failure. `reason` is as for `ResponseHandler.on_no_response`."""
        if reason == REFUSED:
            is_failing = upstream.record_connect_failure(now)
        else:
            is_failing = upstream.record_response(now, took_s, is_error=True)
        if is_failing:
            self.picker.try_eject(upstream, now)

    def record_unanswered(self, sent_at: float, now: float) -> None:
        """Record a request that has ended before its task responded, for any reason."""
        if sent_at < self.answered_at:
            return
        if self.abandoned is None:
            self.abandoned = Waits()
        self.abandoned.add(sent_at, now)

    def may_retry(self, now: float) -> bool:
        """Return whether the budget allows a retry, and count it if so."""
        if not self.budget.take(now):
            return False
        self.retries += 1
        return True

    def record_stream(self, upstream: Upstream) -> None:
        """Record that a request has become a stream, which makes room for another request."""
        upstream.streams += 1
        if self._waiting and not self.is_holding:
            self._resume_queued()

    def release_stream(self, upstream: Upstream) -> None:
        """Record the end of a stream."""
        upstream.streams -= 1
        upstream.in_flight -= 1

    def release(self, upstream: Upstream) -> None:
        """Record the end of a request and resume the oldest queued request."""
        upstream.in_flight -= 1
        if self._waiting and not self.is_holding:
            self._resume_queued()

    # --- the queue

    def enqueue(self, handler: ResponseHandler) -> bool:
        """Queue a request. Return False if the queue is full or no upstream is expected."""
        limit = HELD_MAX if self.is_holding else QUEUE_MAX if self.upstreams else 0
        if len(self._waiting) >= limit:
            return False
        self._waiting[handler] = None
        return True

    def dequeue(self, handler: ResponseHandler) -> None:
        """Remove a request from the queue."""
        self._waiting.pop(handler, None)

    def release_held(self) -> bool:
        """Resume twice as many queued requests as last time. Return whether any remain.

        Each response also resumes one, so this only sets the pace if responses are slow.
        """
        if self.is_holding:
            return False
        count = self._release_count if self.upstreams else len(self._waiting)
        self._release_count = min(2 * self._release_count, HELD_MAX)
        for _ in range(min(count, len(self._waiting))):
            if self.upstreams and not self.picker.has_capacity():
                return False  # from now on, each response makes room for one
            self._resume_queued()
        return bool(self._waiting)

    def reject_held(self) -> None:
        """End the hold for the requests that are waiting now."""
        if self.is_holding:
            self.is_holding = False
            self.release_held()
            self.is_holding = True

    def _resume_queued(self) -> None:
        """Resume one queued request. A loop avoids recursion when requests fail immediately."""
        self._pending_resumes += 1
        if self._pending_resumes == 1:
            while self._pending_resumes and self._waiting:
                oldest = next(iter(self._waiting))
                del self._waiting[oldest]
                oldest.resume()
                self._pending_resumes -= 1
            self._pending_resumes = 0


def _cookie_of(upstream_id: str) -> bytes:
    """Return an opaque cookie value for an upstream."""
    return blake2b(upstream_id.encode(), digest_size=8).hexdigest().encode()
