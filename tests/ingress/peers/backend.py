"""The backend behind every proxy. It accepts any request, and follows the script of its case."""

import contextlib
import socket
import ssl
import threading
import time
from collections.abc import Iterable, Iterator, Mapping
from typing import BinaryIO

from tests.ingress.peers.case import CASE_HEADER, Case, Step, describe_request
from tests.ingress.peers.messages import Message, join_lines, read_body, read_head, write

PEER_PORT = "$PEER_PORT"
"""In a script's text, stands for the proxy's port, which identifies the backend connection."""
_ECHO = Case("a request that names no case")


@contextlib.contextmanager
def scripted_backend(cases: Iterable[Case], tls: ssl.SSLContext | None = None) -> Iterator[int]:
    """Run the backend for the duration of the block, and yield its port."""
    by_id = {case.id: case for case in cases}
    with socket.create_server(("127.0.0.1", 0), backlog=2048) as listener:
        thread = threading.Thread(target=_accept, args=(listener, by_id, tls), daemon=True)
        thread.start()
        try:
            yield listener.getsockname()[1]
        finally:
            listener.shutdown(socket.SHUT_RDWR)
            thread.join()


def _accept(listener: socket.socket, cases: Mapping[str, Case], tls: ssl.SSLContext | None) -> None:
    while True:
        try:
            sock, _ = listener.accept()
        except OSError:
            return
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        threading.Thread(target=_serve, args=(sock, cases, tls), daemon=True).start()


def _serve(sock: socket.socket, cases: Mapping[str, Case], tls: ssl.SSLContext | None) -> None:
    with contextlib.suppress(OSError, EOFError, ValueError):
        if tls is not None:
            sock = tls.wrap_socket(sock, server_side=True)
        with sock, sock.makefile("rb") as stream:
            connection = _Connection(sock, stream)
            while True:
                request = read_head(stream)
                connection.respond(request, cases.get(request.header(CASE_HEADER), _ECHO))


class _Connection:
    def __init__(self, sock: socket.socket, stream: BinaryIO) -> None:
        self._sock = sock
        self._stream = stream
        self._peer_port = str(sock.getpeername()[1])
        self._is_reused = False

    def respond(self, request: Message, case: Case) -> None:
        """Follow the script. Raises EOFError if the connection is to be closed."""
        if Step.READ_BODY not in case.script:
            read_body(self._stream, request)
        for step in case.script:
            if isinstance(step, str):
                write(self._sock, step.replace(PEER_PORT, self._peer_port))
            elif isinstance(step, Step):
                self._take(step, request)
            else:
                time.sleep(step)
        self._is_reused = True

    def _take(self, step: Step, request: Message) -> None:
        match step:
            case Step.READ_BODY:
                read_body(self._stream, request)
            case Step.ECHO_REQUEST:
                body = describe_request(request)
                head = join_lines("HTTP/1.1 200 OK", f"Content-Length: {len(body)}")
                write(self._sock, head + body)
            case Step.ECHO_LINE:
                self._sock.sendall(self._stream.readline())
            case Step.ECHO_UNTIL_END:
                self._sock.sendall(self._stream.read())
            case Step.CLOSE:
                raise EOFError
            case Step.CLOSE_IF_REUSED if self._is_reused:
                raise EOFError
