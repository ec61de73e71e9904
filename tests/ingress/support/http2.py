"""An HTTP/2 test client built on the h2 library."""

import socket
from dataclasses import dataclass, field

import h2.config
import h2.connection
import h2.events

from tests.ingress.support.harness import TIMEOUT_S


@dataclass
class Response:
    """The response on one stream."""

    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    trailers: dict[str, str] = field(default_factory=dict)
    reset: int | None = None
    is_complete: bool = False


class Http2:
    """One connection."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        sock.settimeout(TIMEOUT_S)
        config = h2.config.H2Configuration(client_side=True, header_encoding="utf-8")
        self.connection = h2.connection.H2Connection(config)
        self.connection.initiate_connection()
        self.responses: dict[int, Response] = {}
        self.is_closed = False
        self.flush()

    def flush(self) -> None:
        self.sock.sendall(self.connection.data_to_send())

    def begin(
        self, path: str, *fields: tuple[str, str], host: str = "x", has_body: bool = False
    ) -> int:
        """Open a stream without flushing."""
        stream = self.connection.get_next_available_stream_id()
        method = "POST" if has_body else "GET"
        pseudo = [(":method", method), (":scheme", "http"), (":authority", host), (":path", path)]
        self.connection.send_headers(stream, [*pseudo, *fields], end_stream=not has_body)
        self.responses[stream] = Response()
        return stream

    def request(
        self, path: str, *fields: tuple[str, str], body: bytes | None = None, host: str = "x",
        trailers: tuple[tuple[str, str], ...] = (),
    ) -> int:  # fmt: skip
        """Send a request and return its stream id."""
        stream = self.begin(path, *fields, host=host, has_body=body is not None)
        if body is not None:
            for at in range(0, len(body), 16384):
                piece = body[at : at + 16384]
                while self.connection.local_flow_control_window(stream) < len(piece):
                    self.flush()
                    self.read()
                self.connection.send_data(stream, piece)
            if trailers:
                self.connection.send_headers(stream, list(trailers), end_stream=True)
            else:
                self.connection.end_stream(stream)
        self.flush()
        return stream

    def response(self, stream: int) -> Response:
        """Wait for a stream to end and return its response."""
        answer = self.responses[stream]
        while not answer.is_complete and not self.is_closed:
            self.read()
        return answer

    def goaway_code(self) -> int | None:
        """Return the GOAWAY error code, or None if the connection closes without one."""
        while data := self.sock.recv(65536):
            for event in self.connection.receive_data(data):
                if isinstance(event, h2.events.ConnectionTerminated):
                    return event.error_code
        return None

    def read(self) -> None:
        data = self.sock.recv(65536)
        self.is_closed = not data
        for event in self.connection.receive_data(data) if data else ():
            self._take(event)
        self.flush()

    def _take(self, event: h2.events.Event) -> None:
        if isinstance(event, h2.events.ConnectionTerminated):
            self.is_closed = True
            return
        answer = self.responses.get(getattr(event, "stream_id", 0) or 0, Response())
        if isinstance(event, h2.events.ResponseReceived):
            answer.headers = dict(event.headers or ())  # type: ignore[arg-type]
        elif isinstance(event, h2.events.TrailersReceived):
            answer.trailers = dict(event.headers or ())  # type: ignore[arg-type]
        elif isinstance(event, h2.events.DataReceived):
            answer.body += event.data or b""
            self.connection.acknowledge_received_data(
                event.flow_controlled_length or 0, event.stream_id or 0
            )
        elif isinstance(event, h2.events.StreamReset):
            answer.reset, answer.is_complete = int(event.error_code or 0), True
        elif isinstance(event, h2.events.StreamEnded):
            answer.is_complete = True
