"""A multiplexed upstream HTTP/2 connection, as used for gRPC.

Requests and responses are exchanged with the rest of the worker in HTTP/1.1 form: a body without a
length is chunked, and trailers follow the last chunk.
"""

import contextlib

from ngh2 import NGH2Error, Setting
from ngh2.events import (
    DataReceived,
    Event,
    GoAwayReceived,
    InformationalResponseReceived,
    ResponseReceived,
    SettingsReceived,
    StreamClosed,
    TrailersReceived,
)

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.body import CHUNKED, BodyFraming, chunk, last_chunk
from swarmpy.ingress.http1.response import ResponseHead
from swarmpy.ingress.http1.upstream import (
    CONNECT_TIMEOUT_S,
    IDLE_TIMEOUT_S,
    STREAM_IDLE_TIMEOUT_S,
    Http1Upstream,
    Upstream,
)
from swarmpy.ingress.http2.connection import (
    CANCEL,
    PROTOCOL_ERROR,
    REFUSED_STREAM,
    STREAM_END_EVENTS,
    STREAMS_MAX,
    Http2Connection,
)
from swarmpy.ingress.http2.fields import (
    Field,
    lines_to_fields,
    request_to_fields,
    response_from_fields,
)
from swarmpy.ingress.worker.connection import start_connect
from swarmpy.ingress.worker.loop import Loop
from swarmpy.ingress.worker.protocols import (
    DROPPED,
    INVALID_RESPONSE,
    REFUSED,
    TIMED_OUT,
    ResponseHandler,
)
from swarmpy.ingress.worker.tls import HTTP2


class Http2Upstream(Http2Connection):
    """Dispatches events to streams."""

    __slots__ = (
        "_begun_at",
        "_has_responded",
        "_idle_since",
        "_is_connected",
        "_streams",
        "upstream",
    )

    def __init__(self, loop: Loop, upstream: Upstream) -> None:
        """Start connecting. Raises OSError if no socket can be created."""
        tls_connect = None if upstream.tls is None else upstream.tls.connect(HTTP2)
        super().__init__(loop, start_connect(upstream.address), None, is_server=False)
        loop.add(self, self._events)
        self.upstream = upstream
        self._streams: dict[int, UpstreamStream] = {}
        self._has_responded: bool = False
        self._is_connected: bool = False
        self._begun_at: float = loop.now
        self._idle_since: float = loop.now
        self.deadline = 0.0  # run `on_deadline` at every sweep
        if tls_connect is not None:
            self.start_tls(tls_connect)

    @property
    def has_capacity(self) -> bool:
        """Whether the connection can accept another request."""
        is_open = not self.is_closed and self.session.can_send_request
        return is_open and len(self._streams) < self.upstream.streams_max

    @property
    def request_count(self) -> int:
        """The number of requests in flight whose response will end by itself."""
        responses = [stream.response for stream in self._streams.values()]
        return sum(response is None or not response.is_stream for response in responses)

    @property
    def has_stream(self) -> bool:
        """Whether the connection carries event streams or gRPC streams, and nothing else."""
        return bool(self._streams) and not self.request_count

    def begin(self, stream: UpstreamStream, fields: list[Field], *, is_complete: bool) -> int:
        """Open a stream and return its id."""
        stream_id = self.session.send_request(fields, end_stream=is_complete)
        self._streams[stream_id] = stream
        self.schedule_flush()
        return stream_id

    def remove_stream(self, stream_id: int, *, is_done: bool) -> None:
        """Remove a stream, and cancel it unless it is done."""
        if self._streams.pop(stream_id, None) is not None and not is_done:
            with contextlib.suppress(NGH2Error):  # it has just ended
                self.session.reset_stream(stream_id, CANCEL)
            self.schedule_flush()
        self._idle_since = self.loop.now

    def on_frame(self, event: Event) -> None:
        if isinstance(event, SettingsReceived):  # a server's first frame
            self._is_connected = True
            announced = self.session.remote_settings[Setting.MAX_CONCURRENT_STREAMS]
            self.upstream.streams_max = min(announced, STREAMS_MAX)
        elif isinstance(event, GoAwayReceived):
            # The session reports nothing for a stream that it has not sent yet.
            for later_id in [one for one in self._streams if one > event.last_stream_id]:
                if later := self._streams.pop(later_id, None):
                    self._fail(later, REFUSED_STREAM, is_local=False)
        stream_id: int = getattr(event, "stream_id", 0)
        stream = self._streams.get(stream_id)
        if stream is None:
            if isinstance(event, DataReceived):
                self.acknowledge(stream_id, len(event.data))
        elif isinstance(event, STREAM_END_EVENTS):
            del self._streams[stream_id]
            self._fail(stream, event.error_code, is_local=isinstance(event, StreamClosed))
        else:
            self._has_responded = True
            try:
                stream.on_frame(event)
            except MalformedMessage as error:
                stream.fail(INVALID_RESPONSE, error.reason)

    def _fail(self, stream: UpstreamStream, error_code: int, *, is_local: bool) -> None:
        if error_code == REFUSED_STREAM:
            # Servers end a connection after a number of requests, and refuse those that follow.
            stream.is_reused = self._has_responded
            stream.fail(REFUSED)
        elif error_code == PROTOCOL_ERROR and is_local:
            stream.fail(INVALID_RESPONSE, "it violates HTTP/2; perhaps a header ends in a space")
        else:
            stream.fail(DROPPED)

    def before_send(self, frames: bytes) -> bytes:
        """Handle the streams that the session has ended itself."""
        for event in self.session.events():
            self.on_frame(event)
        return frames

    def on_writable(self, stream_id: int) -> None:
        stream = self._streams.get(stream_id)
        if stream is not None:
            stream.handler.resume_request()

    def on_end(self) -> None:
        self.close()
        streams, self._streams = self._streams, {}
        detail = "" if self.tls_connect is None else self.tls_connect.error
        for stream in streams.values():
            stream.fail(DROPPED if self._is_connected else REFUSED, detail)

    def on_deadline(self) -> None:
        now = self.loop.now
        for stream in list(self._streams.values()):
            if stream.deadline <= now:
                stream.fail(TIMED_OUT)
        if not self._is_connected and now - self._begun_at > CONNECT_TIMEOUT_S:
            waits = [stream.handler.awaits_connection() for stream in self._streams.values()]
            if not waits or not all(waits):
                self.on_end()
        is_unwanted = self.upstream.is_removed or self.upstream.shared is not self
        if not self._streams and (is_unwanted or now - self._idle_since > IDLE_TIMEOUT_S):
            self.close()


class UpstreamStream:
    """One request and its response. The HTTP/2 counterpart of `Http1Upstream`."""

    __slots__ = (
        "_backend",
        "_body",
        "_held_bytes",
        "_is_chunked",
        "_stream_id",
        "_timeout_s",
        "deadline",
        "handler",
        "has_begun",
        "is_reused",
        "response",
    )  # fmt: skip

    def __init__(self, backend: Http2Upstream, handler: ResponseHandler) -> None:
        self._backend = backend
        self.handler = handler
        self.deadline: float = 0.0
        self.is_reused: bool = False
        """Whether it was refused on a connection that had carried earlier requests."""
        self._stream_id: int = 0
        self._timeout_s: float = 0.0
        """Inactivity timeout, for both directions."""
        self._body = BodyFraming(0)
        """Framing of the request body."""
        self._is_chunked: bool = False
        """Whether the response is passed on with chunked encoding."""
        self.has_begun: bool = False
        self.response: ResponseHead | None = None
        self._held_bytes: int = 0

    # --- the request

    def send_request(self, handler: ResponseHandler, request: bytes, timeout_s: float) -> bool:
        """Send a request or its first part. Return False to pause the sender."""
        self.handler = handler
        self._timeout_s = timeout_s
        self._on_progress()
        head, _, body = request.partition(b"\r\n\r\n")
        first, _, lines = head.partition(b"\r\n")
        scheme = b"http" if self._backend.upstream.tls is None else b"https"
        fields, length = request_to_fields(first, lines, scheme)
        self._body = BodyFraming(length)
        self._stream_id = self._backend.begin(self, fields, is_complete=not length)
        return self.send_body(body) if length else True

    def send_body(self, data: bytes) -> bool:
        """Send more of the request body. Return False to pause the sender."""
        self._on_progress()
        session, chunks = self._backend.session, self._body.chunks
        payload = data
        if chunks is not None:
            parts: list[bytes] = []
            is_last = chunks.find_end(data, 0, parts) >= 0
            payload = b"".join(parts)
        else:
            is_last = self._body.read(data, 0)[1] >= 0
        try:
            can_continue = self._backend.send_data(self._stream_id, payload)
            if is_last and chunks is not None and chunks.trailers:
                trailers = b"\r\n".join([*chunks.trailers, b""])
                session.send_trailers(self._stream_id, lines_to_fields(trailers))
            elif is_last:
                session.end_stream(self._stream_id)
        except NGH2Error:
            return True  # the upstream closed the stream; a response or reset follows
        self._backend.schedule_flush()
        return can_continue

    @property
    def has_unsent(self) -> bool:
        return bool(self.buffered_bytes())

    def buffered_bytes(self) -> int:
        return self._backend.queued_bytes(self._stream_id)

    def _on_progress(self) -> None:
        self.deadline = self._backend.loop.now + self._timeout_s

    # --- the response

    def on_frame(self, event: Event) -> None:
        if isinstance(event, InformationalResponseReceived):
            self._begin(response_from_fields(event.headers, has_body=False))
        elif isinstance(event, ResponseReceived):
            self.has_begun = True
            self._timeout_s = STREAM_IDLE_TIMEOUT_S
            self._on_progress()
            has_body = not event.end_stream and self.handler.has_response_body
            response = response_from_fields(event.headers, has_body=has_body)
            self.response = response
            self._is_chunked = response.length == CHUNKED
            self._begin(response)
            self._finish(is_last=event.end_stream)
        elif isinstance(event, DataReceived):
            self._on_progress()
            data = event.data
            if self._is_chunked:
                data = chunk(data) + (last_chunk() if event.end_stream else b"")
            self._held_bytes += len(event.data)
            if self.handler.relay(data):
                self.read(more=True)
            self._finish(is_last=event.end_stream)
        elif isinstance(event, TrailersReceived):
            if self._is_chunked:
                self.handler.relay(
                    last_chunk(name + b": " + value for name, value in event.headers)
                )
            self._finish(is_last=True)

    def _begin(self, response: ResponseHead) -> None:
        self.handler.on_response(response, response.lines + b"\r\n")

    def _finish(self, *, is_last: bool) -> None:
        if is_last:
            self.handler.on_response_end()

    def read(self, *, more: bool) -> None:
        """Resume or pause reading the response."""
        if more:
            self._backend.acknowledge(self._stream_id, self._held_bytes)
            self._held_bytes = 0

    # --- closing

    def release(self, request: Request, reserved: list[Http1Upstream] | None = None) -> None:
        """Finish a stream that completed normally. The arguments are only for HTTP/1.1."""
        self.read(more=True)  # return held bytes to the connection window
        self._backend.remove_stream(self._stream_id, is_done=True)

    def close(self) -> None:
        """Cancel the stream, for example if the response ended before the request."""
        self.read(more=True)
        self._backend.remove_stream(self._stream_id, is_done=False)

    def abandon(self) -> None:
        """Cancel the stream. The response is no longer needed."""
        self.close()

    def fail(self, reason: int, detail: str = "") -> None:
        """Abort the stream. The arguments are as for `ResponseHandler.on_no_response`."""
        self.close()
        if self.has_begun:
            self.handler.on_truncated()
        else:
            self.handler.on_no_response(reason, detail)


def open_stream(
    loop: Loop, upstream: Upstream, handler: ResponseHandler, request: Request
) -> UpstreamStream:
    """Return a new stream, normally on the shared connection. Raises OSError."""
    if request.authenticates_connection():
        return UpstreamStream(Http2Upstream(loop, upstream), handler)
    shared = upstream.shared
    if not isinstance(shared, Http2Upstream) or not shared.has_capacity:
        shared = upstream.shared = Http2Upstream(loop, upstream)
    return UpstreamStream(shared, handler)
