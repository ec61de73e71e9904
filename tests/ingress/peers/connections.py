"""Client connections that send a case's request as it is, however untidy."""

import contextlib
import gzip
import socket
import ssl
from collections.abc import Iterator, Sequence
from functools import partial

import h2.config
import h2.connection
import h2.errors
import h2.events
import h2.exceptions
import h2.settings

from tests.ingress.peers.case import CASE_HEADER, HOST, Case, Endpoint, NotDelivered, Transport
from tests.ingress.peers.messages import (
    ENCODING,
    Message,
    chunked,
    join_lines,
    read_body,
    read_head,
    split_line,
    value_of,
    write,
)
from tests.ingress.support.certificates import insecure_context

WINDOW_BYTES = 4 << 20
HEAD_MAX_BYTES = 32 << 20


def tls_context(transport: Transport) -> ssl.SSLContext:
    context = insecure_context()
    context.set_alpn_protocols(["h2" if transport is Transport.HTTP2 else "http/1.1"])
    return context


def open_socket(case: Case, endpoint: Endpoint) -> socket.socket:
    sock = socket.create_connection(("127.0.0.1", endpoint.port), case.timeout_s)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return sock


@contextlib.contextmanager
def connect(
    case: Case,
    endpoint: Endpoint,
    context: ssl.SSLContext | None = None,
    server_name: str | None = HOST,
) -> Iterator[Http1Connection | Http2Connection]:
    sock = open_socket(case, endpoint)
    if endpoint.transport is not Transport.PLAIN:
        context = context or tls_context(endpoint.transport)
        sock = context.wrap_socket(sock, server_hostname=server_name)
    with sock:
        if endpoint.transport is Transport.HTTP2:
            yield Http2Connection(sock)
        else:
            with contextlib.closing(Http1Connection(sock)) as connection:
                yield connection


def header_lines(case: Case) -> list[str]:
    """Return the header lines that both versions of HTTP send."""
    request = case.request
    lines = [f"{CASE_HEADER}: {case.id}", *request.lines]
    if request.trailers:
        lines.append("Trailer: " + ", ".join(split_line(line)[0] for line in request.trailers))
    elif request.body and value_of(lines, "transfer-encoding") is None:
        lines.append(f"Content-Length: {len(request.body)}")
    return lines


def encode_request(case: Case) -> str:
    """Return the request in HTTP/1."""
    if case.raw:
        return case.raw
    request = case.request
    lines = header_lines(case)
    if request.host is not None:
        lines.insert(0, f"Host: {request.host}")
    if request.trailers:
        lines.append("Transfer-Encoding: chunked")
    head = join_lines(f"{request.method} {request.target} {request.version}", *lines)
    if value_of(lines, "transfer-encoding") is None:
        return head + request.body
    return head + chunked(request.body, *request.trailers)


def _decompress(response: Message) -> Message:
    if response.body and response.header("content-encoding") == "gzip":
        response.body = gzip.decompress(response.body.encode(ENCODING)).decode(ENCODING)
    return response


class Http1Connection:
    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.stream = sock.makefile("rb")

    def close(self) -> None:
        self.stream.close()

    def send(self, case: Case) -> None:
        # A proxy may respond and close before it has read everything.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            write(self.sock, encode_request(case))

    def receive(self, case: Case) -> Message:
        """Return the next final response."""
        response = read_head(self.stream)
        while response.status < 200 and response.status != 101:
            response = read_head(self.stream)
        if case.request.method == "HEAD" or response.status in {101, 204, 304}:
            return response
        has_length = bool(response.header("content-length"))
        if has_length and response.is_chunked:
            raise NotDelivered("two framings")
        if has_length or response.is_chunked:
            read_body(self.stream, response)
        else:
            response.body = self.stream.read().decode(ENCODING)
        return _decompress(response)


class Http2Connection:
    """Checks responses as strictly as the h2 library does, and requests not at all."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        config = h2.config.H2Configuration(
            validate_outbound_headers=False, normalize_outbound_headers=False
        )
        self._session = h2.connection.H2Connection(config)
        self._session.initiate_connection()
        self._session.update_settings({h2.settings.SettingCodes.INITIAL_WINDOW_SIZE: WINDOW_BYTES})
        self._session.increment_flow_control_window(WINDOW_BYTES)
        self._session.decoder.max_header_list_size = HEAD_MAX_BYTES
        # The library's Huffman encoder needs minutes for a large header.
        self._session.encoder.encode = partial(self._session.encoder.encode, huffman=False)
        self._events: dict[int, list[h2.events.Event]] = {}
        """The events of each stream whose response has not been returned yet, oldest first."""
        self._ended: set[int] = set()

    def send(self, case: Case) -> None:
        request, session = case.request, self._session
        while session.open_outbound_streams >= session.remote_settings.max_concurrent_streams:
            self._read()
        stream = session.get_next_available_stream_id()
        self._events[stream] = []
        fields = case.raw_fields or [
            (":method", request.method),
            (":scheme", "https"),
            (":authority", request.host or ""),
            (":path", request.target),
            *map(split_line, header_lines(case)),
        ]
        session.send_headers(stream, _encode_fields(fields), end_stream=not request.body)
        if request.body:
            self._send_body(stream, request.body.encode(ENCODING), request.trailers)
        self._flush()

    def receive(self, _case: Case) -> Message:
        """Return the response to the oldest request that is still open."""
        stream = min(self._events)
        while stream not in self._ended:
            self._read()
        response = Message("", [])
        pieces = []
        for event in self._events.pop(stream):
            if isinstance(event, h2.events.ResponseReceived):
                status, *response.lines = _decode_fields(event.headers)
                response.first_line = status.replace(":status:", "HTTP/2")
            elif isinstance(event, h2.events.DataReceived):
                pieces.append(event.data)
            elif isinstance(event, h2.events.TrailersReceived):
                response.trailers = _decode_fields(event.headers)
            elif isinstance(event, h2.events.StreamEnded):
                response.body = b"".join(pieces).decode(ENCODING)
                return _decompress(response)
            elif isinstance(event, h2.events.StreamReset):
                wants_http1 = event.error_code == h2.errors.ErrorCodes.HTTP_1_1_REQUIRED
                raise NotDelivered("HTTP/1.1 required" if wants_http1 else "reset")
        raise AssertionError("the stream ended without an event")

    def _send_body(self, stream: int, body: bytes, trailers: Sequence[str]) -> None:
        session, sent = self._session, 0
        while sent < len(body):
            if stream in self._ended:
                return
            size = min(session.local_flow_control_window(stream), session.max_outbound_frame_size)
            if size > 0:
                session.send_data(stream, body[sent : sent + size])
                sent += size
            else:
                self._read()
        if trailers:
            fields = _encode_fields([split_line(line) for line in trailers])
            session.send_headers(stream, fields, end_stream=True)
        else:
            session.end_stream(stream)

    def _flush(self) -> None:
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):  # the next read reports it
            self.sock.sendall(self._session.data_to_send())

    def _read(self) -> None:
        self._flush()
        data = self.sock.recv(1 << 20)
        if not data:
            raise EOFError
        try:
            events = self._session.receive_data(data)
        except h2.exceptions.ProtocolError:
            raise NotDelivered("invalid") from None
        for event in events:
            if isinstance(event, h2.events.ConnectionTerminated):
                raise NotDelivered("goaway")
            stream = getattr(event, "stream_id", 0)
            if isinstance(event, h2.events.DataReceived):
                self._session.acknowledge_received_data(event.flow_controlled_length, stream)
            if isinstance(event, h2.events.StreamEnded | h2.events.StreamReset):
                self._ended.add(stream)
            if stream in self._events:
                self._events[stream].append(event)


def _encode_fields(fields: Sequence[tuple[str, str]]) -> list[tuple[bytes, bytes]]:
    return [(name.encode(ENCODING), value.encode(ENCODING)) for name, value in fields]


def _decode_fields(fields: Sequence[tuple[bytes, bytes]]) -> list[str]:
    return [(name + b": " + value).decode(ENCODING) for name, value in fields]
