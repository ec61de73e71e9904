"""Accepts connections and negotiates their protocol: PROXY header, TLS, then HTTP."""

from __future__ import annotations

import socket
import ssl
from collections.abc import Sequence
from socket import SocketType
from typing import Final

from swarmpy.core.network.proxy_protocol import heard
from swarmpy.core.routes.errors import Malformed
from swarmpy.core.routes.headers import Forwarded
from swarmpy.core.routes.ranges import Ranges
from swarmpy.ingress.http1.downstream import Client
from swarmpy.ingress.http2.downstream import Http2Client
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.loop import IN, NEVER, Handler
from swarmpy.ingress.worker.state import Router
from swarmpy.ingress.worker.tls import CHALLENGE, HTTP2, Certificates, TlsSession

ACCEPTED_AT_ONCE: Final = 64
"""Limits accepts per event, so that a burst of new clients does not starve the others."""
HANDSHAKE_S: Final = 10.0


class Door:
    """The protocol layers of one port."""

    __slots__ = ("_certificates", "_proxies", "port", "router")

    def __init__(
        self, router: Router, port: int, certificates: Certificates | None, proxies: Sequence[str]
    ) -> None:
        """`certificates` enables TLS. Peers in `proxies` must send a PROXY protocol header."""
        self.router = router
        self.port = port
        self._certificates = certificates
        self._proxies = Ranges(proxies) if proxies else None

    def on_accept(self, sock: SocketType, client: str, client_port: int) -> None:
        """Register a newly accepted connection."""
        if self._proxies is not None and self._proxies.hold(client):
            handler: Connection = Preamble(self, sock, client, client_port)
        else:
            handler = self.next(sock, client, client_port)
        self.router.loop.add(handler, IN)

    def next(self, sock: SocketType, client: str, client_port: int) -> Connection:
        """Return the next handler, once the client's address is known."""
        is_tls = self._certificates is not None
        forwarded = Forwarded(client, client_port, self.port, is_tls=is_tls)
        if self._certificates is not None:
            return Handshake(self.router, sock, forwarded, self._certificates)
        return Client(self.router, sock, forwarded, None)


class Listener(Handler):
    """A listening socket. The daemon also holds it, so its backlog outlives the worker."""

    __slots__ = ("_door", "_family", "_socket")

    def __init__(self, door: Door, sock: SocketType) -> None:
        super().__init__(sock.fileno())
        self._door = door
        self._socket = sock
        self._family = int(sock.family)

    def on_event(self, events: int) -> None:
        for _ in range(ACCEPTED_AT_ONCE):
            try:
                fd, address = self._socket._accept()  # type: ignore[attr-defined]  # noqa: SLF001
            except (BlockingIOError, ConnectionAbortedError):
                return
            except OSError:  # out of descriptors: pause, or the backlog would spin the loop
                self._door.router.loop.change(self, 0)
                self.deadline = 0.0
                return
            # `accept` and `socket.socket` are Python wrappers, costly for short connections.
            sock = SocketType(self._family, socket.SOCK_STREAM, 0, fd)
            sock.setblocking(False)
            self._door.on_accept(sock, address[0].removeprefix("::ffff:"), address[1])

    def on_bug(self, error: Exception) -> None:
        """Keep accepting connections."""

    def on_deadline(self) -> None:
        self.deadline = NEVER
        self._door.router.loop.change(self, IN)

    def close(self) -> None:
        self._door.router.loop.remove(self, is_shared=True)
        self._socket.close()


class Preamble(Connection):
    """A connection that is waiting for its PROXY protocol header."""

    __slots__ = ("_begun", "_client", "_client_port", "_door")

    def __init__(self, door: Door, sock: SocketType, client: str, client_port: int) -> None:
        super().__init__(door.router.loop, sock)
        self.deadline = door.router.loop.now + HANDSHAKE_S
        self._door = door
        self._client = client
        self._client_port = client_port
        self._begun: bytes = b""

    def on_data(self, data: bytes) -> None:
        data = self._begun + data
        try:
            told = heard(data)
        except Malformed:
            self.close()
            return
        if told is None:
            self._begun = data
            return
        client, port, end = told
        following = (
            self._door.next(self._socket, client.removeprefix("::ffff:"), port)
            if client
            else self._door.next(self._socket, self._client, self._client_port)
        )
        following.take_over(self)
        if end < len(data):
            following.on_data(data[end:])

    def on_end(self) -> None:
        self.close()

    def on_deadline(self) -> None:
        self.close()

    def on_drained(self) -> None:
        """Do nothing: no data is sent before the header arrives."""


class Handshake(Connection):
    """A connection during its TLS handshake."""

    __slots__ = ("_certificates", "_forwarded", "_router", "_session")

    def __init__(
        self, router: Router, sock: SocketType, forwarded: Forwarded, certificates: Certificates
    ) -> None:
        super().__init__(router.loop, sock)
        self.deadline = router.loop.now + HANDSHAKE_S
        self._router = router
        self._forwarded = forwarded
        self._certificates = certificates
        self._session: TlsSession | None = None

    def on_data(self, data: bytes) -> None:
        session = self._session
        if session is None:
            context = self._certificates.context(data)
            if context is None:
                self.close()
                return
            session = self._session = TlsSession(context)
        try:
            is_agreed = session.is_agreed(data)
            early = session.opened(b"") if is_agreed else b""
        except ssl.SSLError:
            self.write(session.said())  # send the TLS alert
            self.close()
            return
        if session.has_more_to_say:
            self.write(session.said())
        if not is_agreed:
            return
        if session.protocol == CHALLENGE:
            self.write(session.farewell())  # the challenge only needs the handshake
            self.close()
            return
        speaks = Http2Client if session.protocol == HTTP2 else Client
        client = speaks(self._router, self._socket, self._forwarded, session)
        client.take_over(self)
        if early:  # application data that arrived with the end of the handshake
            client.on_data(early)

    def on_end(self) -> None:
        self.close()

    def on_deadline(self) -> None:
        self.close()

    def on_drained(self) -> None:
        """Do nothing: no sender is paused during the handshake."""
