"""Accepts connections and negotiates their protocol: PROXY header, TLS, then HTTP."""

import socket
import ssl
from collections.abc import Sequence
from socket import SocketType
from typing import Final

from swarmpy.core.network.proxy_protocol import parse_proxy_header
from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.headers import Forwarded
from swarmpy.core.routes.ranges import AddressRanges
from swarmpy.ingress.http1.downstream import Http1Downstream
from swarmpy.ingress.http2.downstream import Http2Downstream
from swarmpy.ingress.worker.connection import Connection, detect_dead_peers
from swarmpy.ingress.worker.loop import IN, NEVER, Handler
from swarmpy.ingress.worker.protocols import HEAD_TIMEOUT_S
from swarmpy.ingress.worker.state import WorkerState
from swarmpy.ingress.worker.tls import CHALLENGE, HTTP2, Certificates, TlsSession

ACCEPT_BATCH: Final = 64
"""Limits accepts per event, so that a burst of new clients does not starve the others."""


class ProtocolChain:
    """The protocol layers of one port."""

    __slots__ = ("_certificates", "_proxies", "port", "router")

    def __init__(
        self,
        router: WorkerState,
        port: int,
        certificates: Certificates | None,
        proxies: Sequence[str],
    ) -> None:
        """`certificates` enables TLS. Peers in `proxies` must send a PROXY protocol header."""
        self.router = router
        self.port = port
        self._certificates = certificates
        self._proxies = AddressRanges(proxies) if proxies else None

    def on_accept(self, sock: SocketType, client: str, client_port: int) -> None:
        """Register a newly accepted connection."""
        if self._proxies is not None and self._proxies.contains(client):
            handler: Connection = ProxyHeaderReader(self, sock, client, client_port)
        else:
            handler = self.next_handler(sock, client, client_port)
        self.router.loop.add(handler, IN)

    def next_handler(self, sock: SocketType, client: str, client_port: int) -> Connection:
        """Return the next handler, once the client's address is known."""
        is_tls = self._certificates is not None
        forwarded = Forwarded(client, client_port, self.port, is_tls=is_tls)
        if self._certificates is not None:
            return TlsHandshake(self.router, sock, forwarded, self._certificates)
        return Http1Downstream(self.router, sock, forwarded, None)


class Listener(Handler):
    """A listening socket. The daemon also holds it, so its backlog outlives the worker."""

    __slots__ = ("_chain", "_family", "_socket")

    def __init__(self, chain: ProtocolChain, sock: SocketType) -> None:
        super().__init__(sock.fileno())
        self._chain = chain
        self._socket = sock
        self._family = int(sock.family)
        detect_dead_peers(sock)  # clients inherit it

    def on_event(self, events: int) -> None:
        for _ in range(ACCEPT_BATCH):
            try:
                fd, address = self._socket._accept()  # type: ignore[attr-defined]  # noqa: SLF001
            except BlockingIOError, ConnectionAbortedError:
                return
            except OSError:  # out of descriptors: pause, or the backlog would spin the loop
                self._chain.router.loop.change(self, 0)
                self.deadline = 0.0
                return
            # `accept` and `socket.socket` are Python wrappers, costly for short connections.
            sock = SocketType(self._family, socket.SOCK_STREAM, 0, fd)
            sock.setblocking(False)
            self._chain.on_accept(sock, address[0].removeprefix("::ffff:"), address[1])

    def on_crash(self, error: Exception) -> None:
        """Keep accepting connections."""

    def on_deadline(self) -> None:
        self.deadline = NEVER
        self._chain.router.loop.change(self, IN)

    def close(self) -> None:
        self._chain.router.loop.remove(self, is_shared=True)
        self._socket.close()


class ProxyHeaderReader(Connection):
    """A connection that is waiting for its PROXY protocol header."""

    __slots__ = ("_chain", "_client", "_client_port", "_partial")

    def __init__(
        self, chain: ProtocolChain, sock: SocketType, client: str, client_port: int
    ) -> None:
        super().__init__(chain.router.loop, sock)
        self.deadline = chain.router.loop.now + HEAD_TIMEOUT_S
        self._chain = chain
        self._client = client
        self._client_port = client_port
        self._partial: bytes = b""

    def on_data(self, data: bytes) -> None:
        data = self._partial + data
        try:
            header = parse_proxy_header(data)
        except MalformedMessage:
            self._chain.router.refuse(refusals.PROXY_HEADER, self._client)
            self.close()
            return
        if header is None:
            self._partial = data
            return
        client, port, end = header
        following = (
            self._chain.next_handler(self._socket, client.removeprefix("::ffff:"), port)
            if client
            else self._chain.next_handler(self._socket, self._client, self._client_port)
        )
        following.take_over(self)
        if end < len(data):
            following.on_data(data[end:])

    def waiting_since(self) -> float:
        return self.deadline - HEAD_TIMEOUT_S

    def on_end(self) -> None:
        self.close()

    def on_deadline(self) -> None:
        self.close()

    def on_drained(self) -> None:
        """Do nothing: no data is sent before the header arrives."""


class TlsHandshake(Connection):
    """A connection during its TLS handshake."""

    __slots__ = ("_certificates", "_forwarded", "_router", "_session")

    def __init__(
        self,
        router: WorkerState,
        sock: SocketType,
        forwarded: Forwarded,
        certificates: Certificates,
    ) -> None:
        super().__init__(router.loop, sock)
        self.deadline = router.loop.now + HEAD_TIMEOUT_S
        self._router = router
        self._forwarded = forwarded
        self._certificates = certificates
        self._session: TlsSession | None = None

    def on_data(self, data: bytes) -> None:
        session = self._session
        if session is None:
            if data[:1].isalpha():  # a method, and not the type of a TLS record
                plain = Http1Downstream(self._router, self._socket, self._forwarded, None)
                plain.take_over(self)
                plain.refuse(refusals.HTTP_ON_TLS_PORT)
                return
            context = self._certificates.context(data, self._socket.getsockname()[0])
            if context is None:
                self._router.refuse(refusals.NO_CERTIFICATE, self._forwarded.client)
                self.close()
                return
            session = self._session = TlsSession(context)
        is_done = False
        try:
            is_done = session.handshake(data)
            early = session.decrypt(b"") if is_done else b""
        except ssl.SSLError:
            if not is_done:
                self._router.refuse(refusals.TLS_HANDSHAKE, self._forwarded.client)
            self.write(session.pending_output())  # send the TLS alert
            self.close()
            return
        if session.has_pending_output:
            self.write(session.pending_output())
        if not is_done:
            return
        if session.protocol == CHALLENGE:
            self.write(session.close_notify())  # the challenge only needs the handshake
            self.close()
            return
        downstream_class = Http2Downstream if session.protocol == HTTP2 else Http1Downstream
        client = downstream_class(self._router, self._socket, self._forwarded, session)
        client.take_over(self)
        if early:  # application data that arrived with the end of the handshake
            client.on_data(early)

    def waiting_since(self) -> float:
        return self.deadline - HEAD_TIMEOUT_S

    def on_end(self) -> None:
        self.close()

    def on_deadline(self) -> None:
        self.close()

    def on_drained(self) -> None:
        """Do nothing: no sender is paused during the handshake."""
