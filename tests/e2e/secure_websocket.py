"""A blocking WebSocket client over TLS.

The client of `websockets` reads in a thread of its own. If that thread handles TLS 1.3 session
tickets while the request is being written, the request is lost, about once in 150 connections.
"""

import ssl
import threading

from websockets.sync import client


class _WritesFirst(ssl.SSLSocket):
    def do_handshake(self, *args):
        self._has_written = threading.Event()
        super().do_handshake(*args)

    def sendall(self, *args):
        try:
            super().sendall(*args)
        finally:
            self._has_written.set()

    def recv(self, *args):
        self._has_written.wait(60)
        return super().recv(*args)


def connect(url: str, *, ssl: ssl.SSLContext, **options) -> client.ClientConnection:
    ssl.sslsocket_class = _WritesFirst
    return client.connect(url, ssl=ssl, **options)
