"""Upstream HTTP/1.1 connections and their connection pool."""

import contextlib
from typing import Final

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.body import UNTIL_CLOSED, BodyFraming
from swarmpy.ingress.http1.head import PartialHead
from swarmpy.ingress.http1.response import HEAD_MAX_BYTES, ResponseHead, parse_response_head
from swarmpy.ingress.http1.response_repair import check_start, repaired_head
from swarmpy.ingress.worker.balancing import UpstreamStats
from swarmpy.ingress.worker.connection import Connection, start_connect
from swarmpy.ingress.worker.loop import IN, Loop
from swarmpy.ingress.worker.protocols import (
    DROPPED,
    INVALID_RESPONSE,
    REFUSED,
    TIMED_OUT,
    ResponseHandler,
)
from swarmpy.ingress.worker.splice import SPLICE_MIN_BYTES, Splice
from swarmpy.ingress.worker.tls import HTTP1, UpstreamTls

SMALL_BODY_BYTES: Final = 16384
"""For a body up to this size, the head is held until the body starts. Many servers send the two
separately. Holding the head saves a packet and allows a retry if the task dies in between.
"""
CONNECT_TIMEOUT_S: Final = 3.0
"""After this long without a connection, a request tries another upstream if it can."""
IDLE_TIMEOUT_S: Final = 60.0
STREAM_IDLE_TIMEOUT_S: Final = 24 * 3600.0
"""Timeout between two pieces of a response. It is long because streamed events may be rare."""
RESERVED_MAX: Final = 32
"""Maximum number of idle connections that are reserved for one client connection."""

_IDLE: Final = 0
_HEAD: Final = 1
_BODY: Final = 2
_TUNNEL: Final = 3


class Upstream(UpstreamStats):
    """A task's address and its pool of idle connections."""

    __slots__ = (
        "_head",
        "_response",
        "address",
        "idle",
        "is_removed",
        "pools",
        "shared",
        "streams_max",
        "task_id",
        "tls",
    )

    def __init__(
        self,
        upstream_id: str,
        host: str,
        port: int,
        task_id: str = "",
        tls: UpstreamTls | None = None,
    ) -> None:
        super().__init__(upstream_id)
        self.task_id = task_id
        self.address = (host, port)
        self.tls = tls
        self._head: bytes = b""
        self._response: ResponseHead | None = None
        """The parsed form of `_head`, the previous response head."""
        self.idle: list[Http1Upstream] = []
        self.shared: Connection | None = None
        """The multiplexed connection, if the upstream uses HTTP/2."""
        self.streams_max: int = 1
        """Its limit for such a connection, once announced. It would refuse further streams."""
        self.pools: int = 0
        """Number of pools that contain this upstream."""
        self.is_removed: bool = False
        """Whether it was removed from the table. Its connections close once they are idle."""

    def head(self, data: bytes, *, has_body: bool) -> ResponseHead | None:
        """Parse the head that starts `data`. Return None if it is incomplete or untidy."""
        cached = self._response
        if cached is not None and has_body and data[: cached.size] == self._head:
            return cached
        end = data.find(b"\r\n\r\n")
        if end < 0:
            return None
        response = parse_response_head(data[: end + 2], has_body=has_body)
        if has_body and response is not None:
            self._response, self._head = response, data[: response.size]
        return response

    def drain(self) -> None:
        """Let requests in flight finish and accept no new ones."""
        self.is_removed = True
        self.close_idle()

    def close_idle(self) -> None:
        """Close the idle connections."""
        while self.idle:
            self.idle.pop().close()


class Http1Upstream(Connection):
    """One upstream connection. It parses only enough of a response to find its end."""

    __slots__ = (
        "_body",
        "_handler",
        "_held_head",
        "_idle",
        "_is_reserved",
        "_is_reusable",
        "_partial",
        "_preamble",
        "_response",
        "_splice",
        "_state",
        "_timeout_s",
        "client",
        "idle_since",
        "is_reused",
        "upstream",
    )  # fmt: skip

    def __init__(self, loop: Loop, upstream: Upstream, preamble: bytes = b"") -> None:
        """Start connecting. A connection with a `preamble` is not reused. Raises OSError."""
        tls_connect = None if upstream.tls is None else upstream.tls.connect(HTTP1, preamble)
        super().__init__(loop, start_connect(upstream.address))
        loop.add(self, self._events)
        self.upstream = upstream
        self.idle_since: float = 0.0
        self.is_reused: bool = False
        """Whether the connection has carried an earlier request."""
        self._handler: ResponseHandler | None = None
        self._state: int = _IDLE
        self._idle: list[Http1Upstream] = upstream.idle
        """The list that has this connection while it is idle."""
        self._is_reserved: bool = False
        """Whether NTLM or Negotiate was used on it. The task then trusts all of its requests."""
        self.client: str = ""
        """The address of the client for which it is reserved."""
        self._partial: PartialHead | None = None
        self._held_head: bytes = b""
        """A head that waits for its small body."""
        self._body = BodyFraming(0)
        self._response: ResponseHead | None = None
        """The latest response whose body did not arrive together with its head."""
        self._splice: Splice | None = None
        self._preamble: bytes = preamble if tls_connect is None else b""
        self._is_reusable: bool = not preamble
        self._timeout_s: float = 0.0
        """Inactivity timeout, for both directions."""
        if tls_connect is not None:
            self.start_tls(tls_connect)

    def send_request(self, handler: ResponseHandler, request: bytes, timeout_s: float) -> bool:
        """Send a request or its first part. Return False to pause the sender."""
        self._handler = handler
        self._state = _HEAD
        self._timeout_s = timeout_s
        self.deadline = self.loop.now + timeout_s
        if self.write(self._preamble + request) and (self.is_reused or self.send()):
            return True
        if not self.is_sent:
            self.deadline = self.loop.now + CONNECT_TIMEOUT_S
        return False

    def send_body(self, data: bytes) -> bool:
        """Send more of the request body. Return False to pause the sender."""
        if self.is_sent:
            self.on_progress()
        return self.write(data)

    def abandon(self) -> None:
        """Close the connection and discard unsent data. The response is no longer needed."""
        self._handler, self._batch = None, b""
        self.close()

    @property
    def request_count(self) -> int:
        """The number of requests in flight whose response will end by itself."""
        return int(self._handler is not None and not self.has_stream)

    @property
    def has_stream(self) -> bool:
        """Whether the connection carries a tunnel or an event stream."""
        if self._handler is None or self._state == _HEAD:
            return False
        return self._state == _TUNNEL or (self._response is not None and self._response.is_stream)

    def on_progress(self) -> None:
        self.is_sent = True
        self.deadline = self.loop.now + self._timeout_s

    def on_drained(self) -> None:
        self.on_progress()
        if self._handler is not None:
            self._handler.resume_request()

    def on_deadline(self) -> None:
        handler = self._handler
        is_connecting = self._state == _HEAD and not self.is_sent
        if handler is not None and is_connecting and handler.awaits_connection():
            return
        self.abandon()
        if handler is None:
            self._idle.remove(self)
        elif self._state == _HEAD:
            handler.on_no_response(TIMED_OUT if self.is_sent else REFUSED)
        else:
            handler.on_truncated()

    # --- the response

    def on_data(self, data: bytes) -> None:
        handler = self._handler
        if handler is None:  # unsolicited data: the connection can no longer be trusted
            self._idle.remove(self)
            self.close()
            return
        try:
            if self._state == _HEAD:
                self._on_head(handler, self._held_head + data if self._held_head else data)
                return
            self.deadline = self.loop.now + STREAM_IDLE_TIMEOUT_S
            if self._state == _BODY:
                self._on_body(handler, data)
            elif not handler.relay(data):
                self.read(more=False)
        except MalformedMessage as error:
            self.abandon()
            if self._state == _HEAD:
                handler.on_no_response(INVALID_RESPONSE, error.reason)
            else:
                handler.on_truncated()

    def _on_head(self, handler: ResponseHandler, data: bytes) -> None:
        self._held_head = b""
        while data and not self.is_closed:
            has_body = handler.has_response_body
            response = (
                self.upstream.head(data, has_body=has_body) if self._partial is None else None
            )
            if response is None:
                collected = self._collect(data, has_body=has_body)
                if collected is None:
                    return
                response, data = collected
            if not response.keep_alive:
                self._is_reusable = False
            if response.status >= 200:
                self._on_final_head(handler, response, data)
                return
            if response.status == 101:
                self._begin_tunnel(handler, response, data)
                return
            if not handler.on_response(response, data[: response.size]):
                self.read(more=False)
            data = data[response.size :]

    def _collect(self, data: bytes, *, has_body: bool) -> tuple[ResponseHead, bytes] | None:
        """Handle a head that is incomplete or untidy. Return it and the data with its tidy form."""
        if self._partial is None:
            check_start(data)
            self._partial = PartialHead()
        found = self._partial.add(data)
        if found is None:
            if self._partial.size > HEAD_MAX_BYTES:
                raise MalformedMessage("response head is too long")
            return None
        self._partial = None
        response, head = repaired_head(found[0], has_body=has_body)
        return response, head + found[1]

    def _on_final_head(self, handler: ResponseHandler, response: ResponseHead, data: bytes) -> None:
        awaits_small_body = response.size == len(data) and 0 < response.length <= SMALL_BODY_BYTES
        if awaits_small_body and not response.has_repaired_headers:
            self._held_head = data
            return
        if response.status == 401 and response.has_connection_challenge():
            self._is_reserved = True
        self._state = _BODY
        if response.length >= 0 and response.size + response.length == len(data):  # the common case
            handler.on_response(response, data)
            if not self.is_closed:
                self._done(handler)
        else:
            self._begin_body(handler, response, data)

    def _begin_body(self, handler: ResponseHandler, response: ResponseHead, data: bytes) -> None:
        self._timeout_s = STREAM_IDLE_TIMEOUT_S
        self.on_progress()
        self._response = response
        self._body = body = BodyFraming(response.length)
        data, is_last = self._read_body(data, response.size)
        if not handler.on_response(response, data):
            self.read(more=False)
        if self.is_closed:
            return
        if is_last:
            self._done(handler)
        elif body.left >= SPLICE_MIN_BYTES and not self.has_unsent and self.tls is None:
            sink = handler.sink(body.left)
            if sink is not None:
                with contextlib.suppress(OSError):  # fall back to copying
                    self._splice = Splice(self, sink, body.left)
                    self._recv = self._recv_spliced

    def _begin_tunnel(self, handler: ResponseHandler, response: ResponseHead, data: bytes) -> None:
        can_continue = handler.on_response(response, data)
        self._state = _TUNNEL
        self._is_reusable = False
        self._timeout_s = STREAM_IDLE_TIMEOUT_S
        self.on_progress()
        self.read(more=can_continue)

    def _recv_spliced(self, _size: int) -> bytes:
        """Replace `recv` while the kernel splices the rest of a large body."""
        assert self._splice is not None
        assert self._handler is not None
        self.on_progress()
        if self._splice.pump():
            self._end_splice()
            self._done(self._handler)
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

    def _on_body(self, handler: ResponseHandler, data: bytes) -> None:
        data, is_last = self._read_body(data, 0)
        if not handler.relay(data):
            self.read(more=False)
        if is_last and not self.is_closed:
            self._done(handler)

    def _read_body(self, data: bytes, start: int) -> tuple[bytes, bool]:
        """Scan `data` from `start`. Return what to forward, and whether the body ends with it."""
        forwarded, end = self._body.read(data, start)
        if end < 0:
            return forwarded, False
        chunks = self._body.chunks
        has_extra_bytes = end < len(data)
        if has_extra_bytes or (chunks is not None and not chunks.is_tidy):
            self._is_reusable = False
        return forwarded, True

    def on_end(self) -> None:
        handler = self._handler
        if handler is None:
            self._idle.remove(self)
            self.close()
        elif self._state == _TUNNEL or (self._state == _BODY and self._body.left == UNTIL_CLOSED):
            self._is_reusable = False
            self._done(handler)
        else:
            self.abandon()
            if self.tls_connect is not None:
                handler.on_no_response(REFUSED, self.tls_connect.error)
            elif self._state == _HEAD:
                handler.on_no_response(DROPPED if self.is_sent else REFUSED)
            else:
                handler.on_truncated()

    def _done(self, handler: ResponseHandler) -> None:
        self._handler = None
        handler.on_response_end()

    def release(self, request: Request, reserved: list[Http1Upstream] | None = None) -> None:
        """Return the connection to the pool if it is reusable, or else close it.

        After NTLM or Negotiate, it goes to the client connection's `reserved` list instead.
        """
        is_done = self._unsent is None and not self.is_closed
        if not self._is_reusable or not is_done or self.upstream.is_removed:
            self.close()
            return
        if self._is_reserved or request.authenticates_connection():
            if reserved is None or len(reserved) >= RESERVED_MAX:
                self.close()
                return
            self._is_reserved = True
            self._idle = reserved
            self.client = request.forwarded.client
        self._state = _IDLE
        self.is_reused = True
        self.is_sent = False
        self._set_events(self._events | IN)
        self.idle_since = self.loop.now
        self.deadline = self.loop.now + IDLE_TIMEOUT_S
        self._idle.append(self)
