"""Request mirroring: sends a copy of a request to another service and discards the response."""

from __future__ import annotations

from swarmpy.core.routes.errors import Malformed
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.response import AnswerHead
from swarmpy.ingress.http1.upstream import Backend, Upstream
from swarmpy.ingress.http2.upstream import Call
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.pool import Pool
from swarmpy.ingress.worker.protocols import REFUSED, Asker


def mirror(loop: Loop, pool: Pool, request: Request, sent: bytes) -> None:
    """Send a complete request to an upstream of the pool if one has capacity. Never retries."""
    upstream = pool.choice.next(loop.now, request.forwarded.client, None)
    if upstream is not None:
        Copy(loop, pool, upstream).send(request, sent)


class Copy(Asker):
    """Discards the response but records the usual statistics, which is the point of mirroring."""

    __slots__ = ("_backend", "_loop", "_pool", "_sent_at", "_status", "_upstream")

    def __init__(self, loop: Loop, pool: Pool, upstream: Upstream) -> None:
        self._loop = loop
        self._pool = pool
        self._upstream = upstream
        self._backend: Backend | Call | None = None
        self._sent_at: float = loop.now
        self._status: int = 502

    def send(self, request: Request, sent: bytes) -> None:
        pool = self._pool
        self.has_answer_body = request.method != b"HEAD"
        self._upstream.begin()
        try:
            self._backend = pool.connection(self._loop, self._upstream, self, request)
        except OSError:
            self.unanswered(REFUSED)
        else:
            self._backend.ask(self, sent, pool.timeout_s)

    def begin(self, answer: AnswerHead, came: bytes) -> bool:
        if answer.status >= 200:
            now, self._status = self._loop.now, answer.status
            self._pool.answered(self._upstream, now, now - self._sent_at, answer.status)
        elif answer.status == 101:
            raise Malformed("a mirrored request cannot be upgraded", 502)
        return True

    def relay(self, data: bytes) -> bool:
        if self._loop.now - self._sent_at > self._pool.timeout_s:
            raise Malformed("response to a mirrored request timed out", 502)
        return True

    def sink(self, size: int) -> None:
        """Return None: the body is discarded."""

    def has_room(self) -> None:
        """Do nothing: the whole request was sent at once."""

    def end(self) -> None:
        assert self._backend is not None
        self._backend.release()
        self._leave()

    def unanswered(self, why: int) -> None:
        now = self._loop.now
        self._pool.unanswered(self._upstream, now, now - self._sent_at, why)
        self._leave()

    def broken(self) -> None:
        self._leave()

    def _leave(self) -> None:
        self._pool.left(self._upstream)
        self._pool.counts().note(self._status, self._loop.now - self._sent_at)
