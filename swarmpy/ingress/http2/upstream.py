"""A multiplexed upstream HTTP/2 connection, as used for gRPC.

Requests and responses are exchanged with the rest of the worker in HTTP/1.1 form: a body without a
length is chunked, and trailers follow the last chunk.
"""

from __future__ import annotations

import contextlib

from ngh2 import NGH2Error
from ngh2.events import (
    DataReceived,
    Event,
    InformationalResponseReceived,
    ResponseReceived,
    TrailersReceived,
)

from swarmpy.core.routes.errors import Malformed
from swarmpy.ingress.http1.body import CHUNKED, Body, chunk, last_chunk
from swarmpy.ingress.http1.response import AnswerHead
from swarmpy.ingress.http1.upstream import (
    CONNECT_S,
    IDLE_TIMEOUT_S,
    STREAM_IDLE_TIMEOUT_S,
    Upstream,
)
from swarmpy.ingress.http2.connection import (
    CANCEL,
    ENDS,
    REFUSED_STREAM,
    STREAMS_MAX,
    Http2Connection,
)
from swarmpy.ingress.http2.fields import Field, answer_of, call_of, fields_of
from swarmpy.ingress.worker.connection import dialled
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.protocols import DROPPED, LATE, REFUSED, WRONG, Asker


class Http2Backend(Http2Connection):
    """Dispatches events to streams."""

    __slots__ = ("_begun_at", "_calls", "_idle_since", "_is_connected", "upstream")

    def __init__(self, loop: Loop, upstream: Upstream) -> None:
        """Start connecting. Raises OSError if no socket can be created."""
        super().__init__(loop, dialled(upstream.address), None, is_server=False)
        loop.add(self, self._events)
        self.upstream = upstream
        self._calls: dict[int, Call] = {}
        self._is_connected: bool = False
        self._begun_at: float = loop.now
        self._idle_since: float = loop.now
        self.deadline = 0.0  # run `on_deadline` at every sweep

    @property
    def has_room(self) -> bool:
        """Whether the connection can accept another request."""
        is_open = not self.is_closed and self.session.can_send_request
        return is_open and len(self._calls) < STREAMS_MAX

    @property
    def is_awaited(self) -> bool:
        """Whether a request is waiting for its response to start."""
        return any(not call.has_begun for call in self._calls.values())

    def begin(self, call: Call, fields: list[Field], *, is_whole: bool) -> int:
        """Open a stream and return its id."""
        stream_id = self.session.send_request(fields, end_stream=is_whole)
        self._calls[stream_id] = call
        self.mark()
        return stream_id

    def forget(self, stream_id: int, *, is_done: bool) -> None:
        """Remove a stream, and cancel it unless it is done."""
        if self._calls.pop(stream_id, None) is not None and not is_done:
            with contextlib.suppress(NGH2Error):  # it has just ended
                self.session.reset_stream(stream_id, CANCEL)
            self.mark()
        self._idle_since = self.loop.now

    def on_frame(self, event: Event) -> None:
        self._is_connected = True
        stream_id: int = getattr(event, "stream_id", 0)
        call = self._calls.get(stream_id)
        if call is None:
            if isinstance(event, DataReceived):
                self.take(stream_id, len(event.data))
        elif isinstance(event, ENDS):
            del self._calls[stream_id]
            call.fail(REFUSED if event.error_code == REFUSED_STREAM else DROPPED)
        else:
            try:
                call.on_frame(event)
            except Malformed:
                call.fail(WRONG)

    def on_room(self, stream_id: int) -> None:
        call = self._calls.get(stream_id)
        if call is not None:
            call.asker.has_room()

    def on_end(self) -> None:
        self.close()
        calls, self._calls = self._calls, {}
        for call in calls.values():
            call.fail(DROPPED if self._is_connected else REFUSED)

    def on_deadline(self) -> None:
        now = self.loop.now
        for call in list(self._calls.values()):
            if call.deadline <= now:
                call.fail(LATE)
        if not self._is_connected and now - self._begun_at > CONNECT_S:
            self.on_end()
        is_idle = now - self._idle_since > IDLE_TIMEOUT_S or self.upstream.is_gone
        if not self._calls and is_idle:
            self.close()


class Call:
    """One request and its response. The HTTP/2 counterpart of `Http1Upstream`."""

    __slots__ = (
        "_backend", "_body", "_held_bytes", "_is_chunked", "_patience_s", "_stream_id", "asker",
        "deadline", "has_begun", "is_used",
    )  # fmt: skip

    def __init__(self, backend: Http2Backend, asker: Asker) -> None:
        self._backend = backend
        self.asker = asker
        self.deadline: float = 0.0
        self.is_used: bool = False
        """Always False, because streams are never reused."""
        self._stream_id: int = 0
        self._patience_s: float = 0.0
        """Inactivity timeout, for both directions."""
        self._body = Body(0)
        """Framing of the request body."""
        self._is_chunked: bool = False
        """Whether the response is passed on with chunked encoding."""
        self.has_begun: bool = False
        self._held_bytes: int = 0

    # --- the request

    def ask(self, asker: Asker, request: bytes, timeout_s: float) -> bool:
        """Send a request or its first part. Return False to pause the sender."""
        self.asker = asker
        self._patience_s = timeout_s
        self._on_progress()
        head, _, body = request.partition(b"\r\n\r\n")
        first, _, lines = head.partition(b"\r\n")
        fields, length = call_of(first, lines)
        self._body = Body(length)
        self._stream_id = self._backend.begin(self, fields, is_whole=not length)
        return self.more(body) if length else True

    def more(self, data: bytes) -> bool:
        """Send more of the request body. Return False to pause the sender."""
        self._on_progress()
        session, chunks = self._backend.session, self._body.chunks
        payload = data
        if chunks is not None:
            parts: list[bytes] = []
            is_last = chunks.end_in(data, 0, parts) >= 0
            payload = b"".join(parts)
        else:
            is_last = self._body.end_in(data) >= 0
        try:
            may_go_on = self._backend.send_data(self._stream_id, payload)
            if is_last and chunks is not None and chunks.trailers:
                trailers = b"\r\n".join([*chunks.trailers, b""])
                session.send_trailers(self._stream_id, fields_of(trailers))
            elif is_last:
                session.end_stream(self._stream_id)
        except NGH2Error:
            return True  # the upstream closed the stream; a response or reset follows
        self._backend.mark()
        return may_go_on

    @property
    def has_unsent(self) -> bool:
        return bool(self._backend.queued_bytes(self._stream_id))

    def _on_progress(self) -> None:
        self.deadline = self._backend.loop.now + self._patience_s

    # --- the response

    def on_frame(self, event: Event) -> None:
        if isinstance(event, InformationalResponseReceived):
            self._begin(answer_of(event.headers, has_body=False))
        elif isinstance(event, ResponseReceived):
            self.has_begun = True
            self._patience_s = STREAM_IDLE_TIMEOUT_S
            self._on_progress()
            has_body = not event.end_stream and self.asker.has_answer_body
            answer = answer_of(event.headers, has_body=has_body)
            self._is_chunked = answer.length == CHUNKED
            self._begin(answer)
            self._finish(is_last=event.end_stream)
        elif isinstance(event, DataReceived):
            self._on_progress()
            data = event.data
            if self._is_chunked:
                data = chunk(data) + (last_chunk() if event.end_stream else b"")
            self._held_bytes += len(event.data)
            if self.asker.relay(data):
                self.read(more=True)
            self._finish(is_last=event.end_stream)
        elif isinstance(event, TrailersReceived):
            if self._is_chunked:
                self.asker.relay(last_chunk(name + b": " + value for name, value in event.headers))
            self._finish(is_last=True)

    def _begin(self, answer: AnswerHead) -> None:
        self.asker.begin(answer, answer.lines + b"\r\n")

    def _finish(self, *, is_last: bool) -> None:
        if is_last:
            self.asker.end()

    def read(self, *, more: bool) -> None:
        """Resume or pause reading the response."""
        if more:
            self._backend.take(self._stream_id, self._held_bytes)
            self._held_bytes = 0

    # --- closing

    def release(self) -> None:
        """Finish a stream that completed normally."""
        self.read(more=True)  # return held bytes to the connection window
        self._backend.forget(self._stream_id, is_done=True)

    def close(self) -> None:
        """Cancel the stream, for example if the response ended before the request."""
        self.read(more=True)
        self._backend.forget(self._stream_id, is_done=False)

    def abandon(self) -> None:
        """Cancel the stream. The response is no longer needed."""
        self.close()

    def fail(self, why: int) -> None:
        """Abort the stream. `reason` is as for `ResponseHandler.on_no_response`."""
        self.close()
        if self.has_begun:
            self.asker.broken()
        else:
            self.asker.unanswered(why)


def call_to(loop: Loop, upstream: Upstream, asker: Asker) -> Call:
    """Return a new stream on the shared connection. Raises OSError if it cannot connect."""
    shared = upstream.shared
    if not isinstance(shared, Http2Backend) or not shared.has_room:
        shared = upstream.shared = Http2Backend(loop, upstream)
    return Call(shared, asker)
