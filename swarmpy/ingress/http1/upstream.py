"""Upstream HTTP/1.1 connections and their connection pool."""

from __future__ import annotations

import contextlib
from typing import Final

from swarmpy.core.routes.errors import Malformed
from swarmpy.ingress.http1.body import UNTIL_CLOSED, Body
from swarmpy.ingress.http1.response import AnswerHead, read_answer
from swarmpy.ingress.worker.balancing import Standing
from swarmpy.ingress.worker.connection import Connection, dialled
from swarmpy.ingress.worker.loop import IN, Loop
from swarmpy.ingress.worker.protocols import DROPPED, LATE, REFUSED, WRONG, Asker
from swarmpy.ingress.worker.splice import WORTH_BYTES, Splice

HEAD_MAX_BYTES: Final = 65536
SHORT_BYTES: Final = 16384
"""For a body up to this size, the head is held until the body starts. Many servers send the two
separately. Holding the head saves a packet and allows a retry if the task dies in between.
"""
CONNECT_S: Final = 3.0
IDLE_TIMEOUT_S: Final = 60.0
STREAM_IDLE_TIMEOUT_S: Final = 3600.0
"""Timeout between two pieces of a response. It is long because streamed events may be rare."""

_IDLE: Final = 0
_HEAD: Final = 1
_BODY: Final = 2
_TUNNEL: Final = 3


class Upstream(Standing):
    """A task's address and its pool of idle connections."""

    __slots__ = ("_answer", "_head", "address", "idle", "is_gone", "pools", "shared")

    def __init__(self, upstream_id: str, host: str, port: int) -> None:
        super().__init__(upstream_id)
        self.address = (host, port)
        self._head: bytes = b""
        self._answer: AnswerHead | None = None
        """The parsed form of `_head`, the previous response head."""
        self.idle: list[Backend] = []
        self.shared: Connection | None = None
        """The multiplexed connection, if the upstream uses HTTP/2."""
        self.pools: int = 0
        """Number of pools that contain this upstream."""
        self.is_gone: bool = False
        """Whether it was removed from the table. Its connections close once they are idle."""

    def head(self, data: bytes, *, has_body: bool) -> AnswerHead | None:
        """Parse the head that starts `data`; None if incomplete. Raises MalformedMessage."""
        known = self._answer
        if known is not None and has_body and data[: known.size] == self._head:
            return known
        end = data.find(b"\r\n\r\n")
        if end < 0:
            if len(data) > HEAD_MAX_BYTES:
                raise Malformed("response head is too long", 502)
            return None
        answer = read_answer(data[: end + 2], has_body=has_body)
        if has_body:
            self._answer, self._head = answer, data[: answer.size]
        return answer

    def leave(self) -> None:
        """Let requests in flight finish and accept no new ones."""
        self.is_gone = True
        self.hang_up()

    def hang_up(self) -> None:
        """Close the idle connections."""
        while self.idle:
            self.idle.pop().close()


class Backend(Connection):
    """One upstream connection. It parses only enough of a response to find its end."""

    __slots__ = (
        "_asker", "_begun", "_body", "_is_reusable", "_patience_s", "_preamble", "_splice",
        "_state", "idle_since", "is_used", "upstream",
    )  # fmt: skip

    def __init__(self, loop: Loop, upstream: Upstream, preamble: bytes = b"") -> None:
        """Start connecting. A connection with a `preamble` is not reused. Raises OSError."""
        super().__init__(loop, dialled(upstream.address))
        loop.add(self, self._events)
        self.upstream = upstream
        self.idle_since: float = 0.0
        self.is_used: bool = False
        """Whether the connection has carried an earlier request."""
        self._asker: Asker | None = None
        self._state: int = _IDLE
        self._begun: bytes = b""
        """The incomplete response head received so far."""
        self._body = Body(0)
        self._splice: Splice | None = None
        self._preamble = preamble
        self._is_reusable: bool = True
        self._patience_s: float = 0.0
        """Inactivity timeout, for both directions."""

    def ask(self, asker: Asker, request: bytes, timeout_s: float) -> bool:
        """Send a request or its first part. Return False to pause the sender."""
        self._asker = asker
        self._state = _HEAD
        self._patience_s = timeout_s
        self.deadline = self.loop.now + timeout_s
        if self.write(self._preamble + request) and (self.is_used or self.send()):
            return True
        if not self.is_sent:
            self.deadline = self.loop.now + CONNECT_S
        return False

    def more(self, data: bytes) -> bool:
        """Send more of the request body. Return False to pause the sender."""
        if self.is_sent:
            self.on_progress()
        return self.write(data)

    def abandon(self) -> None:
        """Close the connection and discard unsent data. The response is no longer needed."""
        self._asker, self._gathered = None, b""
        self.close()

    @property
    def is_awaited(self) -> bool:
        """Whether a request is waiting for its response to start."""
        return self._asker is not None and self._state == _HEAD

    def on_progress(self) -> None:
        self.is_sent = True
        self.deadline = self.loop.now + self._patience_s

    def on_drained(self) -> None:
        self.on_progress()
        if self._asker is not None:
            self._asker.has_room()

    def on_deadline(self) -> None:
        asker = self._asker
        self.abandon()
        if asker is None:
            self.upstream.idle.remove(self)
        elif self._state == _HEAD:
            asker.unanswered(LATE if self.is_sent else REFUSED)
        else:
            asker.broken()

    # --- the response

    def on_data(self, data: bytes) -> None:
        asker = self._asker
        if asker is None:  # unsolicited data: the connection can no longer be trusted
            self.upstream.idle.remove(self)
            self.close()
            return
        try:
            if self._state == _HEAD:
                self._on_head(asker, self._begun + data if self._begun else data)
                return
            self.deadline = self.loop.now + STREAM_IDLE_TIMEOUT_S
            if self._state == _BODY:
                self._on_body(asker, data)
            elif not asker.relay(data):
                self.read(more=False)
        except Malformed:
            self.abandon()
            if self._state == _HEAD:
                asker.unanswered(WRONG)
            else:
                asker.broken()

    def _on_head(self, asker: Asker, data: bytes) -> None:
        self._begun = b""
        while (answer := self.upstream.head(data, has_body=asker.has_answer_body)) is not None:
            if answer.status >= 200 or answer.status == 101:
                break
            if not asker.begin(answer, data[: answer.size]):  # an informational response
                self.read(more=False)
            data = data[answer.size :]
        else:
            self._begun = data
            return
        if answer.status == 101:
            self._begin_tunnel(asker, answer, data)
            return
        if answer.size == len(data) and 0 < answer.length <= SHORT_BYTES:
            self._begun = data
            return
        self._is_reusable = answer.keeps and not self._preamble
        self._state = _BODY
        if answer.length >= 0 and answer.size + answer.length == len(data):  # the common case
            asker.begin(answer, data)
            if not self.is_closed:
                self._done(asker)
        else:
            self._begin_body(asker, answer, data)

    def _begin_body(self, asker: Asker, answer: AnswerHead, data: bytes) -> None:
        self._patience_s = STREAM_IDLE_TIMEOUT_S
        self.on_progress()
        self._body = body = Body(answer.length)
        whole = self._body_in(data, answer.size)
        if not asker.begin(answer, data if whole < 0 else data[:whole]):
            self.read(more=False)
        if self.is_closed:
            return
        if whole >= 0:
            self._done(asker)
        elif body.left >= WORTH_BYTES and not self.has_unsent:
            sink = asker.sink(body.left)
            if sink is not None:
                with contextlib.suppress(OSError):  # fall back to copying
                    self._splice = Splice(self, sink, body.left)
                    self._recv = self._moved

    def _begin_tunnel(self, asker: Asker, answer: AnswerHead, data: bytes) -> None:
        may_go_on = asker.begin(answer, data)
        self._state = _TUNNEL
        self._is_reusable = False
        self._patience_s = STREAM_IDLE_TIMEOUT_S
        self.on_progress()
        self.read(more=may_go_on)

    def _moved(self, _size: int) -> bytes:
        """Replace `recv` while the kernel splices the rest of a large body."""
        assert self._splice is not None
        assert self._asker is not None
        self.on_progress()
        if self._splice.is_done():
            self._end_splice()
            self._done(self._asker)
        raise BlockingIOError

    def _end_splice(self) -> None:
        if self._splice is not None:
            self._splice.close()
            self._splice = None
            self._recv = self._socket.recv

    def read(self, *, more: bool) -> None:
        super().read(more=more)
        if more and self._splice is not None:
            self.on_event(IN)  # data already in the pipe triggers no event

    def close(self) -> None:
        self._end_splice()
        super().close()

    def _on_body(self, asker: Asker, data: bytes) -> None:
        whole = self._body_in(data, 0)
        if not asker.relay(data if whole < 0 else data[:whole]):
            self.read(more=False)
        if whole >= 0 and not self.is_closed:
            self._done(asker)

    def _body_in(self, data: bytes, start: int) -> int:
        """Scan `data` from `start`. Return the body's end offset, or -1 if it continues."""
        end = self._body.end_in(data, start)
        if 0 <= end < len(data):
            self._is_reusable = False  # extra bytes after the response
        return end

    def on_end(self) -> None:
        asker = self._asker
        if asker is None:
            self.upstream.idle.remove(self)
            self.close()
        elif self._state == _TUNNEL or (self._state == _BODY and self._body.left == UNTIL_CLOSED):
            self._is_reusable = False
            self._done(asker)
        else:
            self.abandon()
            if self._state == _HEAD:
                asker.unanswered(DROPPED if self.is_sent else REFUSED)
            else:
                asker.broken()

    def _done(self, asker: Asker) -> None:
        self._asker = None
        asker.end()

    def release(self) -> None:
        """Return the connection to the pool if it is reusable, or else close it."""
        is_done = self._unsent is None and not self.is_closed
        if not self._is_reusable or not is_done or self.upstream.is_gone:
            self.close()
            return
        self._state = _IDLE
        self.is_used = True
        self.is_sent = False
        self._want(self._events | IN)
        self.idle_since = self.loop.now
        self.deadline = self.loop.now + IDLE_TIMEOUT_S
        self.upstream.idle.append(self)
