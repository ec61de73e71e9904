"""The upstreams behind one service port, with sticky sessions, a retry budget and a queue."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from hashlib import blake2b
from typing import Final

from swarmpy.core.network.proxy_protocol import told
from swarmpy.core.routes.rate_limit import RetryBudget
from swarmpy.core.routes.request import IDEMPOTENT, Request
from swarmpy.core.routes.stats import Served
from swarmpy.ingress.http1.upstream import Backend, Upstream
from swarmpy.ingress.http2.upstream import Call, call_to
from swarmpy.ingress.worker.balancing import Choice
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.protocols import REFUSED, Asker
from swarmpy.pb.http_pb2 import HTTP_VERSION_2, BackendPolicy

IN_FLIGHT_MAX: Final = 1024
TIMEOUT_S: Final = 60.0
WAITING_MAX: Final = 256
"""Maximum requests queued for upstream capacity. Further requests are rejected at once."""
QUEUE_TIMEOUT_S: Final = 5.0
"""How long a request may stay in the queue."""
FRESH_S: Final = 1.0
"""A connection idle for longer may be closing, so it only carries idempotent requests."""
GATEWAY_ERRORS: Final = range(502, 505)
_NOBODY: Final[Mapping[bytes, Upstream]] = {}


class Pool:
    """One pool. Its retry budget and queue persist when its upstreams change."""

    __slots__ = (
        "_cookie",
        "_pinned",
        "_rooms",
        "_seed",
        "_speaks_http2",
        "_tells_client",
        "_waiting",
        "budget",
        "choice",
        "max_body_bytes",
        "name",
        "retries",
        "served",
        "timeout_s",
        "upstreams",
    )

    def __init__(self, name: str, seed: int) -> None:
        """`name` is the display name, "service:port"."""
        self.name = name
        self._seed = seed
        self.served: Served | None = None
        """Allocated at the first response, because most pools of a large table are idle."""
        self.retries: int = 0
        self._waiting: list[Asker] = []
        self._rooms: int = 0
        self.budget = RetryBudget()
        self.follow(BackendPolicy(), [])

    def follow(self, policy: BackendPolicy, upstreams: Sequence[Upstream]) -> None:
        """Replace the policy and the upstreams."""
        self.upstreams = upstreams
        self.choice = Choice(
            upstreams, policy.balancing, policy.max_in_flight or IN_FLIGHT_MAX, self._seed
        )
        self._cookie: bytes = policy.sticky_cookie.encode()
        self._pinned = {_cookie_of(one.id): one for one in upstreams} if self._cookie else _NOBODY
        """Upstreams by sticky cookie value."""
        self.timeout_s: float = policy.timeout_s or TIMEOUT_S
        self._speaks_http2: bool = policy.version == HTTP_VERSION_2
        self._tells_client: bool = policy.send_proxy_protocol
        """With the PROXY protocol, each request needs its own connection."""
        self.max_body_bytes: int = policy.max_body_bytes
        self._has_room()

    # --- picking an upstream

    def remembered(self, request: Request) -> Upstream | None:
        """Return the upstream that the client's sticky cookie names, if it is in this pool."""
        if self._pinned:
            for part in request.headers.cookie.split(b";"):
                name, _, value = part.strip().partition(b"=")
                if name == self._cookie:
                    return self._pinned.get(value)
        return None

    def next(self, request: Request, now: float, avoid: Upstream | None) -> Upstream | None:
        """Pick an upstream, using `avoid` only as a last resort. None if all are at capacity."""
        if not self._cookie:
            return self.choice.next(now, request.forwarded.client, avoid)
        known = self.remembered(request)
        if known is not None and known is not avoid and self.choice.is_usable(known, now):
            return known
        upstream = self.choice.next(now, request.forwarded.client, avoid)
        if upstream is not None:
            secure = b"; Secure" if request.forwarded.is_tls else b""
            request.answer_cookie = b"Set-Cookie: %b=%b; Path=/; HttpOnly; SameSite=Lax%b\r\n" % (
                self._cookie,
                _cookie_of(upstream.id),
                secure,
            )
        return upstream

    def connection(
        self, loop: Loop, upstream: Upstream, asker: Asker, request: Request
    ) -> Backend | Call:
        """Return an idle or new connection, or a stream. Raises OSError if it cannot connect."""
        if self._speaks_http2:
            return call_to(loop, upstream, asker)
        if self._tells_client:
            who = request.forwarded
            return Backend(loop, upstream, told(who.client, who.client_port, who.port))
        idle = upstream.idle
        if idle and (request.method in IDEMPOTENT or loop.now - idle[-1].idle_since < FRESH_S):
            return idle.pop()
        return Backend(loop, upstream)

    def left_alone(self, now: float) -> int:
        """Return the number of ejected or unhealthy upstreams."""
        return sum(bool(one.why_left_alone(now)) for one in self.upstreams)

    # --- recording results

    def counts(self) -> Served:
        """Return the pool's request statistics."""
        if self.served is None:
            self.served = Served()
        return self.served

    def answered(self, upstream: Upstream, now: float, took_s: float, status: int) -> None:
        self.budget.request()
        if upstream.answered(now, took_s, is_error=status in GATEWAY_ERRORS):
            self.choice.failed(upstream, now)

    def unanswered(self, upstream: Upstream, now: float, took_s: float, why: int) -> None:
        """Record a failure. `reason` is as for `ResponseHandler.on_no_response`."""
        if why == REFUSED:
            is_failing = upstream.refused(now)
        else:
            is_failing = upstream.answered(now, took_s, is_error=True)
        if is_failing:
            self.choice.failed(upstream, now)

    def may_retry(self, now: float) -> bool:
        """Return whether the budget allows a retry, and count it if so."""
        if not self.budget.take(now):
            return False
        self.retries += 1
        return True

    def left(self, upstream: Upstream) -> None:
        """Record the end of a request and resume the oldest queued request."""
        upstream.in_flight -= 1
        if self._waiting:
            self._has_room()

    # --- the queue

    def wait(self, asker: Asker) -> bool:
        """Queue a request. Return False if the queue is full or the pool has no upstreams."""
        if len(self._waiting) >= WAITING_MAX or not self.upstreams:
            return False
        self._waiting.append(asker)
        return True

    def forget(self, asker: Asker) -> None:
        """Remove a request from the queue."""
        if asker in self._waiting:
            self._waiting.remove(asker)

    def _has_room(self) -> None:
        """Resume one queued request. A loop avoids recursion when requests fail immediately."""
        self._rooms += 1
        if self._rooms == 1:
            while self._rooms and self._waiting:
                self._waiting.pop(0).go_on()
                self._rooms -= 1
            self._rooms = 0


def _cookie_of(upstream_id: str) -> bytes:
    """Return an opaque cookie value for an upstream."""
    return blake2b(upstream_id.encode(), digest_size=8).hexdigest().encode()
