"""An HTTP/2 test client built on the h2 library."""

from __future__ import annotations

import socket
from dataclasses import dataclass, field

import h2.config
import h2.connection
import h2.events

from tests.ingress.rig import PATIENCE_S


@dataclass
class Answer:
    """The response on one stream."""

    headers: dict[str, str] = field(default_factory=dict)
    body: bytes = b""
    trailers: dict[str, str] = field(default_factory=dict)
    reset: int | None = None
    is_whole: bool = False


class Http2:
    """One connection."""

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        sock.settimeout(PATIENCE_S)
        config = h2.config.H2Configuration(client_side=True, header_encoding="utf-8")
        self.connection = h2.connection.H2Connection(config)
        self.connection.initiate_connection()
        self.answers: dict[int, Answer] = {}
        self.is_over = False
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
        self.answers[stream] = Answer()
        return stream

    def ask(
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

    def answer(self, stream: int) -> Answer:
        """Wait for a stream to end and return its response."""
        answer = self.answers[stream]
        while not answer.is_whole and not self.is_over:
            self.read()
        return answer

    def farewell(self) -> int | None:
        """Return the GOAWAY error code, or None if the connection closes without one."""
        while data := self.sock.recv(65536):
            for event in self.connection.receive_data(data):
                if isinstance(event, h2.events.ConnectionTerminated):
                    return event.error_code
        return None

    def read(self) -> None:
        data = self.sock.recv(65536)
        self.is_over = not data
        for event in self.connection.receive_data(data) if data else ():
            self._take(event)
        self.flush()

    def _take(self, event: h2.events.Event) -> None:
        if isinstance(event, h2.events.ConnectionTerminated):
            self.is_over = True
            return
        answer = self.answers.get(getattr(event, "stream_id", 0) or 0, Answer())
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
            answer.reset, answer.is_whole = int(event.error_code or 0), True
        elif isinstance(event, h2.events.StreamEnded):
            answer.is_whole = True
