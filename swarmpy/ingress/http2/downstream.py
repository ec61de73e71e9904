"""A downstream HTTP/2 connection. Each stream is one exchange."""

import contextlib
from socket import SocketType
from typing import Final

from ngh2 import NGH2Error
from ngh2.events import (
    ConnectionClosed,
    DataReceived,
    Event,
    RequestReceived,
    StreamClosed,
    TrailersReceived,
)

from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import RefusedRequest
from swarmpy.core.routes.filter import LocalReply, refused
from swarmpy.core.routes.headers import Forwarded, cached_headers
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.body import CHUNKED, ChunkedParser, allowed_trailers, chunk, last_chunk
from swarmpy.ingress.http1.response import ResponseHead
from swarmpy.ingress.http1.upstream import Http1Upstream
from swarmpy.ingress.http2.connection import (
    FRAME_BYTES,
    HTTP_1_1_REQUIRED,
    INTERNAL_ERROR,
    NO_ERROR,
    PROTOCOL_ERROR,
    STREAM_END_EVENTS,
    Http2Connection,
    reset_frame,
)
from swarmpy.ingress.http2.fields import lines_to_fields, request_from_fields, response_to_fields
from swarmpy.ingress.worker.exchange import Exchange
from swarmpy.ingress.worker.local_reply import reply_body
from swarmpy.ingress.worker.loop import NEVER
from swarmpy.ingress.worker.pool import QUEUE_TIMEOUT_S
from swarmpy.ingress.worker.protocols import CONTINUE_DELAY_S, DOWNLOAD_TIMEOUT_S, IDLE_TIMEOUT_S
from swarmpy.ingress.worker.state import WorkerState
from swarmpy.ingress.worker.tls import TlsSession

PREFACE: Final = b"PRI * HTTP/2.0\r\n\r\n"
"""The start of the connection preface, sent by clients with prior knowledge of HTTP/2."""


class Http2Downstream(Http2Connection):
    """Dispatches events to streams."""

    __slots__ = ("_forwarded", "_idle_since", "_streams", "reserved", "router")

    def __init__(
        self, router: WorkerState, sock: SocketType, forwarded: Forwarded, tls: TlsSession | None
    ) -> None:
        super().__init__(router.loop, sock, tls, is_server=True)
        self.router = router
        self._forwarded = forwarded
        self._streams: dict[int, DownstreamStream] = {}
        self.reserved: list[Http1Upstream] = []
        self._idle_since: float = router.loop.now
        self.deadline = router.loop.now + IDLE_TIMEOUT_S

    def waiting_since(self) -> float:
        if not self._streams:
            return self._idle_since
        return min([stream.waiting_since() for stream in self._streams.values()])

    def exchanges(self) -> list[Exchange]:
        return [stream.exchange for stream in self._streams.values()]

    def buffered_bytes(self) -> int:
        exchange_bytes = sum([one.exchange.buffered_bytes() for one in self._streams.values()])
        return super().buffered_bytes() + self.session.queued_body_size() + exchange_bytes

    def on_data(self, data: bytes) -> None:
        # The session keeps all heads that one call decodes, and each can expand 4,000 times.
        for start in range(0, len(data), FRAME_BYTES):
            if not self.is_closed:
                Http2Connection.on_data(self, data[start : start + FRAME_BYTES])

    def on_violation(self) -> None:
        self.router.refuse(refusals.INVALID_HTTP2, self._forwarded.client)

    def before_send(self, frames: bytes) -> bytes:
        """Ask the client to repeat over HTTP/1.1 a request that the session has rejected.

        The session cannot be made to accept, for example, a header value that ends in a space.
        Over HTTP/1.1, the request is either forwarded, or refused with a page that says why.
        """
        for event in self.session.events():
            if not isinstance(event, StreamClosed) or event.stream_id in self._streams:
                self.on_frame(event)
            elif event.error_code == PROTOCOL_ERROR:
                self.router.refuse(refusals.INVALID_HTTP2_HEADER, self._forwarded.client)
                frames = frames.replace(
                    reset_frame(event.stream_id, PROTOCOL_ERROR),
                    reset_frame(event.stream_id, HTTP_1_1_REQUIRED),
                )
        return frames

    def on_frame(self, event: Event) -> None:
        if isinstance(event, RequestReceived):
            self._begin(event)
        elif isinstance(event, DataReceived):
            stream = self._streams.get(event.stream_id)
            if stream is None:
                self.acknowledge(
                    event.stream_id, len(event.data)
                )  # the response is already complete
            else:
                stream.on_data(event.data, is_last=event.end_stream)
        elif isinstance(event, TrailersReceived):
            stream = self._streams.get(event.stream_id)
            if stream is not None:
                stream.on_trailers([name + b": " + value for name, value in event.headers])
        elif isinstance(event, STREAM_END_EVENTS):
            stream = self._streams.get(event.stream_id)
            if stream is not None:
                self.remove_stream(event.stream_id)
                stream.exchange.abort()
        elif isinstance(event, ConnectionClosed) and event.error_code != NO_ERROR:
            self.on_violation()

    def _begin(self, event: RequestReceived) -> None:
        stream_id = event.stream_id
        try:
            first, lines = request_from_fields(event.headers, has_body=not event.end_stream)
            request = Request(first, cached_headers(lines), self._forwarded)
        except RefusedRequest as error:
            request_id = self.router.refuse(error.refusal, self._forwarded.client)
            has_body = (b":method", b"HEAD") not in event.headers
            self.send_local_reply(stream_id, refused(error.refusal), request_id, has_body=has_body)
            return
        if not self._streams:
            self.deadline = self.loop.now + QUEUE_TIMEOUT_S
        if request.headers.hop.expects_continue:
            self.deadline = min(self.deadline, self.loop.now + CONTINUE_DELAY_S)
        stream = self._streams[stream_id] = DownstreamStream(self, stream_id, request)
        stream.start(is_complete=event.end_stream)

    def send_local_reply(
        self, stream_id: int, reply: LocalReply, request_id: bytes, *, has_body: bool
    ) -> None:
        """Send a local reply."""
        text = reply_body(reply, request_id)
        fields = [
            (b":status", b"%d" % reply.status),
            *lines_to_fields(reply.lines),
            (b"content-type", reply.content_type),
            (b"content-length", b"%d" % len(text)),
            (b"cache-control", b"no-store"),
            (b"x-request-id", request_id),
        ]
        with contextlib.suppress(NGH2Error):  # the client has closed the stream
            self.session.send_response(stream_id, fields, end_stream=not has_body)
            if has_body:
                self.session.send_data(stream_id, text, end_stream=True)
        self.schedule_flush()

    def remove_stream(self, stream_id: int) -> None:
        """Remove a stream whose exchange has finished."""
        stream = self._streams.pop(stream_id, None)
        if stream is not None:
            stream.resume_request()  # return unconsumed bytes to the connection window
        if not self._streams:
            self._idle_since = self.loop.now
            self.deadline = self.loop.now + IDLE_TIMEOUT_S

    def on_writable(self, stream_id: int) -> None:
        stream = self._streams.get(stream_id)
        if stream is not None:
            stream.exchange.resume_response()

    # --- closing

    def drain(self) -> None:
        """Send GOAWAY: accept no new requests and close when those in flight finish."""
        self.session.send_goaway(NO_ERROR)
        self.schedule_flush()

    def on_end(self) -> None:
        streams, self._streams = self._streams, {}
        for stream in streams.values():
            stream.exchange.abort()
        while self.reserved:
            self.reserved.pop().close()
        self.close()

    def on_deadline(self) -> None:
        now = self.loop.now
        if not self._streams:
            is_downloading = self.buffered_bytes() > 0  # the end of a response is still queued
            if is_downloading and now < self._idle_since + DOWNLOAD_TIMEOUT_S:
                self.deadline = now + IDLE_TIMEOUT_S
                return
            self.session.send_goaway(NO_ERROR)
            self.flush_frames()
            self.on_end()
            return
        for stream_id in list(self._streams):
            if stream_id in self._streams:
                self._streams[stream_id].on_deadline(now)
        self.deadline = now + (QUEUE_TIMEOUT_S if self._streams else IDLE_TIMEOUT_S)


class DownstreamStream:
    """One request. Implements `Downstream`."""

    __slots__ = (
        "_chunks",
        "_client",
        "_consumed_at",
        "_consumed_bytes",
        "_has_ended",
        "_held_bytes",
        "_id",
        "_is_chunked",
        "_received_at",
        "exchange",
    )  # fmt: skip

    def __init__(self, client: Http2Downstream, stream_id: int, request: Request) -> None:
        self._client = client
        self._id = stream_id
        self._is_chunked = request.headers.hop.is_chunked
        self._held_bytes: int = 0
        """Request bytes not yet forwarded. They still count against the flow-control window."""
        self._chunks: ChunkedParser | None = None
        """Set if the response is chunked."""
        self._has_ended: bool = False
        self._consumed_bytes: int = -1
        self._consumed_at: float = client.loop.now
        """When the client last consumed response data or had none pending."""
        self._received_at: float = client.loop.now
        """When the upstream last accepted a part of the request."""
        self.exchange = Exchange(client.router, request, self, client.reserved)

    def waiting_since(self) -> float:
        """See `Connection.waiting_since`."""
        if self._client.queued_bytes(self._id):
            return self._consumed_at
        exchange = self.exchange
        is_uploading = not exchange.is_request_complete and not exchange.status
        is_blocked = exchange.is_waiting or self._held_bytes > 0
        return self._received_at if is_uploading and not is_blocked else NEVER

    # --- the request

    def start(self, *, is_complete: bool) -> None:
        self.exchange.is_request_complete = is_complete
        self.exchange.start(b"")

    def on_data(self, data: bytes, *, is_last: bool) -> None:
        self._held_bytes += len(data)
        if self._is_chunked:
            data = chunk(data) + (last_chunk() if is_last else b"")
        self._forward(data, is_last=is_last)

    def on_trailers(self, lines: list[bytes]) -> None:
        self._forward(
            last_chunk(allowed_trailers(lines)) if self._is_chunked else b"", is_last=True
        )

    def _forward(self, data: bytes, *, is_last: bool) -> None:
        self.exchange.is_request_complete = is_last
        if self.exchange.send_body(data):
            self.resume_request()

    def resume_request(self) -> None:
        if self._held_bytes:
            self._client.acknowledge(self._id, self._held_bytes)
            self._held_bytes = 0
            self._received_at = self._client.loop.now

    # --- the response

    def send_response(self, response: ResponseHead, lines: bytes, received: bytes) -> bool:
        session = self._client.session
        fields = response_to_fields(lines)
        if response.status < 200:
            with contextlib.suppress(NGH2Error):
                session.send_informational_response(self._id, fields)
            self._client.schedule_flush()
            return True
        if response.length == CHUNKED:
            self._chunks = ChunkedParser()
        body = received[response.size :]
        # gRPC recognizes a trailers-only error only if the HEADERS frame ends the stream.
        try:  # `suppress` is too slow for each request
            session.send_response(self._id, fields, end_stream=not response.length)
            if 0 < len(body) == response.length:  # the common case
                session.send_data(self._id, body, end_stream=True)
        except NGH2Error:
            return True
        self._client.schedule_flush()
        self._has_ended = len(body) == response.length
        return self._has_ended or self.relay(body)

    def relay(self, data: bytes) -> bool:
        if self._chunks is not None and data:
            payload: list[bytes] = []
            self._chunks.find_end(data, 0, payload)
            data = b"".join(payload)
        return self._client.send_data(self._id, data)

    def sink(self) -> None:
        """Return None: a body that is sent in frames cannot be spliced."""

    def send_local_reply(self, reply: LocalReply, request_id: bytes, *, has_body: bool) -> None:
        self._client.send_local_reply(self._id, reply, request_id, has_body=has_body)
        self._client.remove_stream(self._id)

    # --- closing

    def on_deadline(self, now: float) -> None:
        """End the stream if it has waited too long for upstream capacity or for the client."""
        exchange, queued = self.exchange, self._client.queued_bytes(self._id)
        if exchange.is_waiting:
            if now - exchange.begun_at >= QUEUE_TIMEOUT_S:
                exchange.on_queue_timeout()
        elif exchange.owes_continue:
            exchange.send_continue()
        elif not queued or self._consumed_bytes != exchange.bytes_out - queued:
            self._consumed_bytes, self._consumed_at = exchange.bytes_out - queued, now
        elif now - self._consumed_at >= DOWNLOAD_TIMEOUT_S:
            exchange.abort()
            self.on_complete(is_complete=False)

    def on_complete(self, *, is_complete: bool) -> None:
        self._client.remove_stream(self._id)
        if self._has_ended:
            return
        try:
            self._end(is_complete=is_complete)
        except NGH2Error:
            return
        self._client.schedule_flush()

    def _end(self, *, is_complete: bool) -> None:
        session = self._client.session
        if not is_complete:
            session.reset_stream(self._id, INTERNAL_ERROR)
        elif self._chunks is not None and self._chunks.trailers:
            trailers = b"\r\n".join([*self._chunks.trailers, b""])
            session.send_trailers(self._id, lines_to_fields(trailers))
        else:
            session.end_stream(self._id)
