"""A socket that never waits: what cannot be sent yet is kept, and its sender is told to pause."""

from __future__ import annotations

import socket
from collections.abc import Callable
from socket import SocketType
from typing import Final

from swarmpy.ingress.worker.loop import ENDED, IN, OUT, Handler, Loop
from swarmpy.ingress.worker.tls import TlsSession

READ_BYTES: Final = 120 << 10
"""As cheap as less; from 128 KiB on every read would map fresh memory."""
GATHERED_MAX_BYTES: Final = 16384
"""More goes at once, while the processor's caches have it."""
_MORE: Final = int(socket.MSG_MORE)
"""What follows at once, or the end, goes in the same packet."""


class Connection(Handler):
    """Bytes both ways, with or without TLS."""

    __slots__ = (
        "_events", "_gathered", "_recv", "_send", "_socket", "_unsent", "is_closed", "is_sent",
        "loop", "tls",
    )  # fmt: skip

    def __init__(self, loop: Loop, sock: SocketType, tls: TlsSession | None = None) -> None:
        super().__init__(sock.fileno())
        self.loop = loop
        self.tls = tls
        self._socket = sock
        self._recv: Callable[[int], bytes] = sock.recv
        self._send = sock.send
        self._gathered: bytes = b""
        self.is_sent: bool = False
        """Something has left this machine since this was last set to False."""
        self._unsent: bytearray | None = None
        self._events: int = IN
        self.is_closed: bool = False

    def take_over(self, before: Connection) -> None:
        """Go on in the place of a connection that only found out what is spoken."""
        before.send()
        self._unsent = before._unsent
        self._events = before._events
        self.loop.replace(self)

    # --- what comes

    def on_data(self, data: bytes) -> None:
        """Take what the other side sent: never nothing."""
        raise NotImplementedError

    def on_end(self) -> None:
        """The other side sends no more, or the connection broke."""
        raise NotImplementedError

    def on_drained(self) -> None:
        """Everything that was kept has been sent."""
        raise NotImplementedError

    def on_event(self, events: int) -> None:
        if events != IN:
            if events & OUT and self._unsent is not None:
                self._flush(self._unsent)
            if not events & (IN | ENDED) or self.is_closed:
                return
        try:
            data = self._recv(READ_BYTES)
            if self.tls is not None and data:
                data = self.tls.opened(data)
                if not data:
                    return
        except BlockingIOError:
            return
        except OSError:  # SSLError is one, also where the client says that it ends
            data = b""
        if data:
            self.on_data(data)
        else:
            self.on_end()

    def on_bug(self, error: Exception) -> None:
        """End as if it had broken: whoever waits for it knows what to do then."""
        if not self.is_closed:
            self.on_end()
            self.close()

    def read(self, *, more: bool) -> None:
        """Take more from the other side, or leave it to wait."""
        if more != bool(self._events & IN):
            self._want(self._events ^ IN)

    # --- what goes

    def write(self, data: bytes) -> bool:
        """Send, at the end of this turn or later; say whether more may follow at once.

        If not, `on_drained` comes, or `on_end` when nobody is there any more.
        """
        if self._gathered or self._unsent is not None or len(data) > GATHERED_MAX_BYTES:
            self._gathered += data
            return self.send()
        self._gathered = data
        self.loop.senders.append(self)
        return True

    def send(self, flags: int = 0) -> bool:
        """Send now what was written; say whether all of it has gone."""
        data, self._gathered = self._gathered, b""
        if not data:
            return self._unsent is None
        if self.tls is not None:
            data = self.tls.sealed(data)
        if self._unsent is not None:
            self._unsent += data
            return False
        try:
            sent = self._send(data, flags)
        except BlockingIOError:
            sent = 0
        except OSError:
            return False  # the kernel tells of it until the connection is closed
        if sent == len(data):
            self.is_sent = True
            return True
        if sent:
            self.on_progress()
        self._unsent = bytearray(data[sent:] if sent else data)
        self._want(self._events | OUT)
        return False

    @property
    def has_unsent(self) -> bool:
        return self._unsent is not None

    def await_room(self) -> None:
        """Call `on_drained` when the other side takes more."""
        self.on_progress()
        self._unsent = bytearray()
        self._want(self._events | OUT)

    def _flush(self, unsent: bytearray) -> None:
        try:
            sent = self._send(unsent)
        except BlockingIOError:
            return
        except OSError:
            self._unsent = None  # but what came before the end can still be read
            self._want(self._events & ~OUT)
            return
        if sent < len(unsent):
            del unsent[:sent]
            self.on_progress()
            return
        self._unsent = None
        self._want(self._events & ~OUT)
        self.on_drained()

    def on_progress(self) -> None:
        """Something has been sent, but not all."""

    def _want(self, events: int) -> None:
        if events != self._events and not self.is_closed:
            self._events = events
            self.loop.change(self, events)

    def finish(self) -> bool:
        """Say that nothing more comes; the other side may still send. False: when it is drained."""
        try:
            if self.send(_MORE):
                if self.tls is not None:
                    self._send(self.tls.farewell(), _MORE)
                self._socket.shutdown(socket.SHUT_WR)
        except OSError:
            return True  # it has gone already
        return self._unsent is None

    def close(self) -> None:
        if not self.is_closed:
            self.is_closed = True
            if self._gathered:
                self.send()
            self.loop.remove(self)
            self._socket.close()


def dialled(address: tuple[str, int]) -> socket.socket:
    """Return a socket that begins to connect. Raises OSError: this machine cannot."""
    family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
    sock = socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK)
    try:
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        sock.connect_ex(address)  # what is wrong is told by the first send
    except OSError:
        sock.close()
        raise
    return sock
