"""Receives the provider's redirect for `swarmpy login` on a loopback port (RFC 8252, 7.3)."""

import hmac
import queue
import socketserver
import sys
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from http import HTTPStatus
from http.server import BaseHTTPRequestHandler
from typing import Any
from urllib.parse import parse_qsl

from swarmpy.core.auth.sso import LOGIN_CALLBACK
from swarmpy.errors import WrongState

POLL_S = 0.05


class _Server(socketserver.ThreadingTCPServer):
    """It has threads because browsers open connections on which they send nothing."""

    daemon_threads = True
    allow_reuse_address = sys.platform != "win32"  # there, it would share the port
    state: str
    responses: queue.SimpleQueue[str]


class _Handler(BaseHTTPRequestHandler):
    server: _Server
    timeout = 10

    def do_GET(self) -> None:
        """Any page can send a request here, so only one with the right state ends the wait."""
        path, _, query = self.path.partition("?")
        state = dict(parse_qsl(query)).get("state", "").encode()
        if path == LOGIN_CALLBACK and hmac.compare_digest(state, self.server.state.encode()):
            try:
                self._respond(HTTPStatus.OK, "Return to the terminal. You can close this page.")
            finally:
                self.server.responses.put(query)
        else:
            self._respond(HTTPStatus.NOT_FOUND, "swarmpy login is waiting for another sign-in.")

    def _respond(self, status: HTTPStatus, text: str) -> None:
        self.send_response(status)
        self.send_header("Content-Type", "text/plain; charset=utf-8")
        self.send_header("Content-Length", str(len(text)))
        self.send_header("Cache-Control", "no-store")
        self.end_headers()
        self.wfile.write(text.encode())

    def log_message(self, *_args: Any, **_kwargs: Any) -> None:
        """The request line contains the authorization code."""


@contextmanager
def receiving(port: int, state: str) -> Iterator[queue.SimpleQueue[str]]:
    """Yield a queue that gets the query string of the redirect. Raises WrongState."""
    try:
        server = _Server(("127.0.0.1", port), _Handler)
    except OSError as error:
        raise WrongState(
            f"cannot listen on localhost:{port} for the provider's redirect: {error.strerror}",
            remedy="stop the program that uses the port, or use --port with another that is "
            "registered at the provider",
        ) from error
    server.state, server.responses = state, queue.SimpleQueue()
    with server:
        threading.Thread(target=server.serve_forever, args=(POLL_S,), daemon=True).start()
        try:
            yield server.responses
        finally:
            server.shutdown()
