"""Relays bytes in both directions between two TCP sockets until both have closed.

Reading pauses until the other side has accepted the previous read. This applies backpressure and
buffers at most one read per direction. Data after a full read is spliced; copying is cheaper for
smaller amounts.

The sockets are edge-triggered (EPOLLET). No epoll call is needed when reading pauses or a side
closes, but on resuming the socket must be read until it is empty.
"""

import select
import socket
from collections.abc import Callable
from functools import partial
from socket import MSG_MORE, SHUT_WR
from typing import Final

from swarmpy.dataplane.mesh.balance import Target
from swarmpy.dataplane.mesh.ports import close_with_reset, keep_alive
from swarmpy.dataplane.mesh.reactor import READABLE, WRITABLE, Reactor

READ_BYTES: Final = 64 * 1024
"""Bytes per read. Larger reads are no faster."""
READS_PER_TURN: Final = 4
"""Keeps one fast stream from starving the others."""

PEER_CLOSED: Final = select.EPOLLRDHUP
URGENT: Final = select.EPOLLPRI
UNFINISHED: Final = PEER_CLOSED | URGENT
"""Events after which another read is needed, even if the last one was short."""
EDGE_EVENTS: Final = READABLE | UNFINISHED | select.EPOLLET


class Side:
    """One of the two sockets."""

    __slots__ = ("at_eof", "pending", "sock")

    def __init__(self, sock: socket.socket) -> None:
        self.sock = sock
        self.pending = b""
        """Data not yet written to this socket. The other side is not read until it is empty."""
        self.at_eof = False
        """This side has sent EOF, and all its data has been forwarded."""


class Relay:
    """One proxied connection."""

    __slots__ = (
        "_client",
        "_on_end",
        "_reactor",
        "_server",
        "began_s",
        "has_responded",
        "is_awaited",
        "target",
    )

    def __init__(
        self,
        reactor: Reactor,
        client: socket.socket,
        server: socket.socket,
        target: Target,
        on_end: Callable[[Relay], None],
    ) -> None:
        """Take ownership of both sockets, replacing any existing watchers."""
        self.target = target
        """The endpoint that `server` is connected to."""
        self.is_awaited = False
        """The client sent data last, so it may be waiting for a response."""
        self.has_responded = False
        """The endpoint has sent data."""
        self.began_s = reactor.now_s
        self._reactor = reactor
        self._client = Side(client)
        self._server = Side(server)
        self._on_end = on_end

    @property
    def source_port(self) -> int:
        """The local port of the connection to the endpoint."""
        return int(self._server.sock.getsockname()[1])

    def start(self) -> None:
        """Start relaying. The client has usually sent data already, so it is read first."""
        client, server = self._client, self._server
        self._watch(client, server, EDGE_EVENTS)
        self._watch(server, client, EDGE_EVENTS)
        self._ready(client, server, READABLE)

    def keep_alive(self) -> None:
        """Enable keepalive to the endpoint. The client's socket inherits it from the listener."""
        keep_alive(self._server.sock)

    def abort(self) -> None:
        """Reset both connections, so that neither side sees a clean close."""
        for side in (self._client, self._server):
            close_with_reset(side.sock, self._reactor)
        self._on_end(self)

    def _ready(self, side: Side, other: Side, events: int) -> None:
        """Handle events on `side`, and transfer as much as possible."""
        try:
            if events & WRITABLE and side.pending:
                self._flush(side, other)
            if events & READABLE and not other.pending and not side.at_eof:
                self._forward(side, other, events)
        except OSError:
            self.abort()

    def _forward(self, side: Side, other: Side, events: int) -> None:
        """Forward data from `side` until it is drained or `other` would block."""
        reads = 0
        flags = MSG_MORE if events & PEER_CLOSED else 0  # send the FIN with the last bytes
        while reads < READS_PER_TURN:
            try:
                data = side.sock.recv(READ_BYTES)
            except BlockingIOError:
                return
            if not data:
                self._forward_eof(side, other)
                return
            if side is self._client:
                self.is_awaited = True
            else:
                self.is_awaited, self.has_responded = False, True
            try:
                sent = other.sock.send(data, flags)
            except BlockingIOError:
                sent = 0
            length = len(data)
            if sent < length:
                other.pending = data[sent:]
            elif length == READ_BYTES:
                other.pending = self._reactor.pipe.move(side.sock, other.sock)
            if other.pending:
                self._watch(other, side, EDGE_EVENTS | WRITABLE)
                return
            if length < READ_BYTES and not events & UNFINISHED:
                return
            reads += 1
        self._watch(
            side, other, EDGE_EVENTS | WRITABLE
        )  # re-arm, so the remaining data is reported

    def _flush(self, side: Side, other: Side) -> None:
        """Write the data that `side` did not accept earlier."""
        try:
            sent = side.sock.send(side.pending)
        except BlockingIOError:
            return
        side.pending = side.pending[sent:]
        if not side.pending:
            self._forward(other, side, URGENT)  # read whatever has arrived in the meantime

    def _forward_eof(self, side: Side, other: Side) -> None:
        side.at_eof = True
        if not other.at_eof:
            other.sock.shutdown(SHUT_WR)
            return
        self._reactor.close_later(self._client.sock)
        self._reactor.close_later(self._server.sock)
        self._on_end(self)

    def _watch(self, side: Side, other: Side, events: int) -> None:
        self._reactor.watch(side.sock.fileno(), events, partial(self._ready, side, other))
