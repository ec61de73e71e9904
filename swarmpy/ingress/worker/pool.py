"""The tasks behind one port of one service: whom to ask, how often again, who waits."""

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
"""Requests that no task has room for; more are sent away at once."""
ROOM_S: Final = 5.0
"""How long they wait."""
FRESH_S: Final = 1.0
"""A connection that was idle for longer may just be closing: not for what must be sent once."""
GATEWAY_ERRORS: Final = range(502, 505)
_NOBODY: Final[Mapping[bytes, Upstream]] = {}


class Pool:
    """One pool. It stays when its tasks change, and so do its budget and who waits."""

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
        """`name` is what people call the service and its port."""
        self.name = name
        self._seed = seed
        self.served: Served | None = None
        """None before the first answer: of many pools, most hardly ever get a request."""
        self.retries: int = 0
        self._waiting: list[Asker] = []
        self._rooms: int = 0
        self.budget = RetryBudget()
        self.follow(BackendPolicy(), [])

    def follow(self, policy: BackendPolicy, upstreams: Sequence[Upstream]) -> None:
        """Use these from now on."""
        self.upstreams = upstreams
        self.choice = Choice(
            upstreams, policy.balancing, policy.max_in_flight or IN_FLIGHT_MAX, self._seed
        )
        self._cookie: bytes = policy.sticky_cookie.encode()
        self._pinned = {_cookie_of(one.id): one for one in upstreams} if self._cookie else _NOBODY
        """Value of the cookie -> whom it remembers."""
        self.timeout_s: float = policy.timeout_s or TIMEOUT_S
        self._speaks_http2: bool = policy.version == HTTP_VERSION_2
        self._tells_client: bool = policy.send_proxy_protocol
        """By PROXY protocol, so that each request needs a connection of its own."""
        self.max_body_bytes: int = policy.max_body_bytes
        self._has_room()

    # --- whom to ask

    def remembered(self, request: Request) -> Upstream | None:
        """Return whom the client's cookie names, if that is one of these."""
        if self._pinned:
            for part in request.headers.cookie.split(b";"):
                name, _, value = part.strip().partition(b"=")
                if name == self._cookie:
                    return self._pinned.get(value)
        return None

    def next(self, request: Request, now: float, avoid: Upstream | None) -> Upstream | None:
        """Return whom to ask, `avoid` only if nobody else is left; None: all have their fill."""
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
        """Return a way to ask an upstream, new or idle. Raises OSError: there can be none."""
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
        """Return how many tasks get no requests now."""
        return sum(bool(one.why_left_alone(now)) for one in self.upstreams)

    # --- how it went

    def counts(self) -> Served:
        """Return where its requests are counted."""
        if self.served is None:
            self.served = Served()
        return self.served

    def answered(self, upstream: Upstream, now: float, took_s: float, status: int) -> None:
        self.budget.request()
        if upstream.answered(now, took_s, is_error=status in GATEWAY_ERRORS):
            self.choice.failed(upstream, now)

    def unanswered(self, upstream: Upstream, now: float, took_s: float, why: int) -> None:
        """`why` is what `Asker.unanswered` was told."""
        if why == REFUSED:
            is_failing = upstream.refused(now)
        else:
            is_failing = upstream.answered(now, took_s, is_error=True)
        if is_failing:
            self.choice.failed(upstream, now)

    def may_retry(self, now: float) -> bool:
        """Say whether one more request may be sent again, and count it."""
        if not self.budget.take(now):
            return False
        self.retries += 1
        return True

    def left(self, upstream: Upstream) -> None:
        """A request has ended there: whoever waits longest may look again."""
        upstream.in_flight -= 1
        if self._waiting:
            self._has_room()

    # --- who waits

    def wait(self, asker: Asker) -> bool:
        """Let a request wait until a task has room; False: too many do, or there is no task."""
        if len(self._waiting) >= WAITING_MAX or not self.upstreams:
            return False
        self._waiting.append(asker)
        return True

    def forget(self, asker: Asker) -> None:
        """Let it wait no more."""
        if asker in self._waiting:
            self._waiting.remove(asker)

    def _has_room(self) -> None:
        """Let one more go on. Who fails at once makes room again: by a loop, not by recursion."""
        self._rooms += 1
        if self._rooms == 1:
            while self._rooms and self._waiting:
                self._waiting.pop(0).go_on()
                self._rooms -= 1
            self._rooms = 0


def _cookie_of(upstream_id: str) -> bytes:
    """Return a name for an upstream that tells clients nothing."""
    return blake2b(upstream_id.encode(), digest_size=8).hexdigest().encode()
