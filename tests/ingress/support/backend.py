"""An upstream server that parses requests with h11 and can respond with arbitrary bytes."""

import contextlib
import socket
import ssl
import threading
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass, field

import h11

from swarmpy.pb.http_pb2 import ServerCertificate
from swarmpy.security.tls_context import load_certificate

HEAD_MAX_BYTES = 2 << 20
RESPONSE = b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n%b"


@dataclass(frozen=True)
class ReceivedRequest:
    """A request as the upstream parsed it."""

    method: str
    target: str
    headers: list[tuple[str, str]]
    body: bytes

    def header(self, name: str) -> list[str]:
        return [value for key, value in self.headers if key == name]


type Responder = Callable[[ReceivedRequest, socket.socket], bool]
"""Sends a response and returns whether to keep the connection open."""


def echo(seen: ReceivedRequest, sock: socket.socket) -> bool:
    sock.sendall(RESPONSE % (len(seen.body), seen.body))
    return True


def sends(*pieces: bytes, close_after: bool = False) -> Responder:
    """Return a responder that sends each piece in its own packet."""

    def respond(_seen: ReceivedRequest, sock: socket.socket) -> bool:
        for piece in pieces:
            sock.sendall(piece)
        return not close_after

    return respond


@dataclass
class Backend:
    """Responds according to the path, and echoes the body for unknown paths."""

    port: int
    responders: Mapping[str, Responder]
    requests: list[ReceivedRequest] = field(default_factory=list)
    errors: list[str] = field(default_factory=list)
    """h11's parse errors."""

    def serve(self, sock: socket.socket) -> None:
        with sock, contextlib.suppress(OSError):
            connection = h11.Connection(h11.SERVER, HEAD_MAX_BYTES)
            while (seen := self._next(connection, sock)) is not None:
                self.requests.append(seen)
                respond = self.responders.get(seen.target.partition("?")[0], echo)
                if not respond(seen, sock):
                    return
                rest = connection.trailing_data[0]
                connection = h11.Connection(h11.SERVER, HEAD_MAX_BYTES)
                if rest:
                    connection.receive_data(rest)

    def _next(self, connection: h11.Connection, sock: socket.socket) -> ReceivedRequest | None:
        request: h11.Request | None = None
        body = b""
        while True:
            try:
                event = connection.next_event()
            except h11.RemoteProtocolError as error:
                self.errors.append(str(error))
                return None
            if event is h11.NEED_DATA:
                connection.receive_data(sock.recv(65536))
            elif isinstance(event, h11.Request):
                request = event
            elif isinstance(event, h11.Data):
                body += bytes(event.data)
            elif isinstance(event, h11.EndOfMessage):
                assert request is not None
                headers = [(k.decode(), v.decode()) for k, v in request.headers]
                return ReceivedRequest(
                    request.method.decode(), request.target.decode(), headers, body
                )
            else:
                return None


@contextlib.contextmanager
def backend(
    responders: Mapping[str, Responder] | None = None, certificate: ServerCertificate | None = None
) -> Iterator[Backend]:
    """Run an upstream for the duration of the block. With a certificate, it serves HTTPS."""
    with socket.create_server(("127.0.0.1", 0)) as listening:
        running = Backend(listening.getsockname()[1], responders or {})

        def accept() -> None:
            with contextlib.suppress(OSError):
                while True:
                    sock, _ = listening.accept()
                    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                    if certificate is not None:
                        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
                        load_certificate(context, certificate.key_pem, certificate.chain_pem)
                        sock = context.wrap_socket(sock, True, do_handshake_on_connect=False)
                    threading.Thread(target=running.serve, args=[sock], daemon=True).start()

        thread = threading.Thread(target=accept, daemon=True)
        thread.start()
        try:
            yield running
        finally:
            listening.shutdown(socket.SHUT_RDWR)
            thread.join()
