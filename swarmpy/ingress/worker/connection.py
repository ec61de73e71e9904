"""A non-blocking connection with write buffering and backpressure."""

import contextlib
import socket
from collections.abc import Callable
from socket import SocketType
from typing import Final

from swarmpy.ingress.worker.loop import ERROR_EVENTS, IN, NEVER, OUT, Handler, Loop
from swarmpy.ingress.worker.tls import TlsConnect, TlsSession

READ_BYTES: Final = 120 << 10
"""Costs no more than a smaller read. From 128 KiB, every read would mmap new memory."""
BATCH_MAX_BYTES: Final = 16384
"""Larger writes are sent immediately, while the data is still in the CPU cache."""
_MORE: Final = int(socket.MSG_MORE)
"""Lets the next write, or the FIN, share the packet."""
KEEPALIVE_IDLE_S: Final = 60
KEEPALIVE_INTERVAL_S: Final = 15


class Connection(Handler):
    """A bidirectional byte stream, with or without TLS."""

    __slots__ = (
        "_batch",
        "_events",
        "_recv",
        "_send",
        "_socket",
        "_unsent",
        "is_closed",
        "is_sent",
        "loop",
        "tls",
        "tls_connect",
    )  # fmt: skip

    def __init__(self, loop: Loop, sock: SocketType, tls: TlsSession | None = None) -> None:
        super().__init__(sock.fileno())
        self.loop = loop
        self.tls = tls
        self.tls_connect: TlsConnect | None = None
        """Set until an outgoing TLS handshake has succeeded."""
        self._socket = sock
        self._recv: Callable[[int], bytes] = sock.recv
        self._send = sock.send
        self._batch: bytes = b""
        self.is_sent: bool = False
        """Whether any data has been sent since this was last reset."""
        self._unsent: bytearray | None = None
        self._events: int = IN
        self.is_closed: bool = False

    def take_over(self, previous: Connection) -> None:
        """Replace the handler that negotiated the protocol on this socket."""
        previous.send()
        self._unsent = previous._unsent
        self._events = previous._events
        self.loop.replace(self)

    # --- outgoing TLS

    def start_tls(self, tls_connect: TlsConnect) -> None:
        """Make the handshake once connected. Until then, writes wait as if the socket were full."""
        self.tls_connect = tls_connect
        self._recv = self._recv_handshake
        self._unsent = bytearray()
        self._set_events(IN | OUT)

    def _recv_handshake(self, size: int) -> bytes:
        """Replace `recv` during the handshake."""
        tls_connect = self.tls_connect
        assert tls_connect is not None
        data = self._socket.recv(size)
        if not data:
            return data
        if tls_connect.receive(data):
            self.tls, self.tls_connect = tls_connect.session, None
            self.tls.on_close_notify = self._stop_receiving
            self._recv = self._socket.recv
            self._unsent = tls_connect.output + self.tls.encrypt(bytes(self._unsent or b""))
        self._set_events(self._events | OUT)
        raise BlockingIOError

    def _send_handshake(self, output: bytearray) -> None:
        try:
            del output[: self._send(output)]
        except BlockingIOError:
            return
        except OSError:
            output.clear()  # the next read reports the end
        if not output:
            self._set_events(self._events & ~OUT)

    def _stop_receiving(self) -> None:
        """Make the next read report the end. The peer may wait for us before it closes."""
        with contextlib.suppress(OSError):
            self._socket.shutdown(socket.SHUT_RD)

    # --- for the overload guard

    def waiting_since(self) -> float:
        """Return since when the router has waited for this client, or NEVER if it does not."""
        return NEVER

    def buffered_bytes(self) -> int:
        """Return how much data the router holds because of this connection."""
        return 0 if self._unsent is None else len(self._unsent)

    @property
    def peer_host(self) -> str:
        try:
            return str(self._socket.getpeername()[0]).removeprefix("::ffff:")
        except OSError:  # it has disconnected
            return ""

    # --- receiving

    def on_data(self, data: bytes) -> None:
        """Handle received data, which is never empty."""
        raise NotImplementedError

    def on_end(self) -> None:
        """Called when the peer has stopped sending or the connection has failed."""
        raise NotImplementedError

    def on_drained(self) -> None:
        """Called when the write buffer has been flushed."""
        raise NotImplementedError

    def on_event(self, events: int) -> None:
        if events != IN:
            if events & OUT and self._unsent is not None:
                self._flush(self._unsent)
            if not events & (IN | ERROR_EVENTS) or self.is_closed:
                return
        try:
            data = self._recv(READ_BYTES)
            if self.tls is not None and data:
                data = self.tls.decrypt(data)
                if not data:
                    return
        except BlockingIOError:
            return
        except OSError:  # includes SSLError, which is also raised for close_notify
            data = b""
        if data:
            self.on_data(data)
        else:
            self.on_end()

    def on_crash(self, error: Exception) -> None:
        """Treat the error as a connection failure, which every caller already handles."""
        if not self.is_closed:
            self.on_end()
            self.close()

    def read(self, *, more: bool) -> None:
        """Resume or pause reading."""
        if more != bool(self._events & IN):
            self._set_events(self._events ^ IN)

    # --- sending

    def write(self, data: bytes) -> bool:
        """Queue data for the end of this loop iteration. Return False to pause the sender.

        After False, `on_drained` is called, or `on_end` if the peer is gone.
        """
        if self._batch or self._unsent is not None or len(data) > BATCH_MAX_BYTES:
            self._batch += data
            return self.send()
        self._batch = data
        self.loop.senders.append(self)
        return True

    def send(self, flags: int = 0) -> bool:
        """Send the queued data now. Return whether all of it was sent."""
        data, self._batch = self._batch, b""
        if not data:
            return self._unsent is None
        if self.tls is not None:
            data = self.tls.encrypt(data)
        if self._unsent is not None:
            self._unsent += data
            return False
        try:
            sent = self._send(data, flags)
        except BlockingIOError:
            sent = 0
        except OSError:
            return False  # epoll keeps reporting the error until the socket is closed
        if sent == len(data):
            self.is_sent = True
            return True
        if sent:
            self.on_progress()
        self._unsent = bytearray(data[sent:] if sent else data)
        self._set_events(self._events | OUT)
        return False

    @property
    def has_unsent(self) -> bool:
        return self._unsent is not None

    @property
    def local_port(self) -> int:
        """The port of this end of an open connection."""
        return int(self._socket.getsockname()[1])

    def wait_writable(self) -> None:
        """Call `on_drained` when the socket becomes writable."""
        self.on_progress()
        self._unsent = bytearray()
        self._set_events(self._events | OUT)

    def _flush(self, unsent: bytearray) -> None:
        if self.tls_connect is not None:
            self._send_handshake(self.tls_connect.output)
            return
        try:
            sent = self._send(unsent)
        except BlockingIOError:
            return
        except OSError:
            self._unsent = None  # data received before the failure can still be read
            self._set_events(self._events & ~OUT)
            return
        if sent < len(unsent):
            del unsent[:sent]
            self.on_progress()
            return
        self._unsent = None
        self._set_events(self._events & ~OUT)
        self.on_drained()

    def on_progress(self) -> None:
        """Called after a partial write."""

    def _set_events(self, events: int) -> None:
        if events != self._events and not self.is_closed:
            self._events = events
            self.loop.change(self, events)

    def finish(self) -> bool:
        """Shut down the sending side. If this returns False, call it again once drained."""
        try:
            if self.send(_MORE):
                if self.tls is not None:
                    self._send(self.tls.close_notify(), _MORE)
                self._socket.shutdown(socket.SHUT_WR)
        except OSError:
            return True  # the peer has already disconnected
        return self._unsent is None

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            if self._batch:
                self.send()
            self.loop.remove(self)
            self._socket.close()


def detect_dead_peers(sock: SocketType) -> None:
    """Enable TCP keepalive, because an idle stream may stay open for a day."""
    sock.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, KEEPALIVE_IDLE_S)
    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, KEEPALIVE_INTERVAL_S)


def start_connect(address: tuple[str, int]) -> socket.socket:
    """Start a non-blocking connect. Raises OSError if no socket can be created."""
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    sock = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        detect_dead_peers(sock)
        sock.connect_ex(address)  # the first send reports any error
    except OSError:
        sock.close()
        raise
    return sock
