"""A single-layer asyncio TLS transport.

Received bytes reach the protocol in the same event loop iteration, and `write` sends to the socket
immediately. asyncio's own TLS support stacks two transports and two protocols, which costs more
than the cryptography.

A new transport starts with reading paused: set its protocol, then call `resume_reading`.
"""

import asyncio
import socket
import ssl
from collections.abc import Iterable
from contextlib import suppress
from typing import Any, Final

from swarmpy.concurrency.task_group import shielded

READ_BYTES: Final = 64 << 10
"""Maximum bytes per socket read."""
RECORD_BYTES: Final = 16 << 10
"""Maximum payload of one TLS record."""
PAUSE_BYTES: Final = 64 << 10
"""High-water mark of the write buffer, above which the protocol is paused."""


async def tls_handshake(
    sock: socket.socket,
    context: ssl.SSLContext,
    *,
    server_side: bool = False,
    server_name: str | None = None,
) -> TlsTransport:
    """Run the TLS handshake on a connected, non-blocking socket and return a transport.

    The socket is closed if this raises or is cancelled.

    Raises:
        OSError: the peer closed the connection or failed verification (ssl.SSLError).
    """
    loop = asyncio.get_running_loop()
    incoming, outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
    try:
        tls = context.wrap_bio(
            incoming, outgoing, server_side=server_side, server_hostname=server_name or None
        )
        while not _advance_handshake(tls):
            await loop.sock_sendall(sock, outgoing.read())
            incoming.write(await _receive_some(sock))
        await loop.sock_sendall(sock, outgoing.read())
        return TlsTransport(sock, tls, incoming, outgoing)
    except BaseException:
        _send_best_effort(sock, outgoing.read())  # the TLS alert with the reason
        sock.close()
        raise


class TlsTransport(asyncio.Transport):
    """Created by `tls_handshake`. `close` flushes buffered data; `abort` discards it."""

    def __init__(
        self,
        sock: socket.socket,
        tls: ssl.SSLObject,
        incoming: ssl.MemoryBIO,
        outgoing: ssl.MemoryBIO,
    ) -> None:
        super().__init__()
        self._loop = asyncio.get_running_loop()
        self._sock = sock
        self._tls = tls
        self._incoming, self._outgoing = incoming, outgoing
        self._protocol: asyncio.Protocol = asyncio.Protocol()
        self._received = memoryview(bytearray(READ_BYTES))
        self._write_buffer = bytearray()
        """Encrypted bytes that the socket has not accepted yet."""
        self._reading = False
        self._closing = False
        self._writing_paused = False
        self._closed: asyncio.Future[None] = self._loop.create_future()
        self._extra_info = {
            "socket": sock,
            "ssl_object": tls,
            "sslcontext": tls.context,
            "peername": _peer_name(sock),
        }

    # --- asyncio.Transport

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        return self._extra_info.get(name, default)

    def set_protocol(self, protocol: asyncio.BaseProtocol) -> None:
        assert isinstance(protocol, asyncio.Protocol)
        self._protocol = protocol

    def get_protocol(self) -> asyncio.BaseProtocol:
        return self._protocol

    def is_reading(self) -> bool:
        return self._reading

    def pause_reading(self) -> None:
        if self._reading:
            self._reading = False
            self._loop.remove_reader(self._sock)

    def resume_reading(self) -> None:
        if not self._reading and not self._closing:
            self._reading = True
            self._loop.add_reader(self._sock, self._read_ready)
            self._loop.call_soon(self._decrypt_received)  # data that arrived with the handshake

    def write(self, data: bytes | bytearray | memoryview) -> None:
        """Encrypt and send, buffering whatever the socket does not accept now."""
        if self._closing:
            return
        rest = memoryview(data)
        while rest:
            rest = rest[self._tls.write(rest) :]
        self._send_encrypted()

    def writelines(self, list_of_data: Iterable[bytes | bytearray | memoryview]) -> None:
        self.write(b"".join(list_of_data))

    def can_write_eof(self) -> bool:
        return False

    def get_write_buffer_size(self) -> int:
        return len(self._write_buffer)

    def is_closing(self) -> bool:
        return self._closing

    def close(self) -> None:
        if self._closing:
            return
        self.pause_reading()
        self._closing = True
        if not self._write_buffer:
            self._shut_down()

    def abort(self) -> None:
        self._close_socket(None)

    async def wait_closed(self) -> None:
        """Wait until the socket is closed and the protocol has been notified."""
        await shielded(self._closed)

    # --- receiving

    def _read_ready(self) -> None:
        try:
            count = self._sock.recv_into(self._received)
        except BlockingIOError, InterruptedError:
            return
        except OSError as error:
            self._close_socket(error)
            return
        if count:
            self._incoming.write(self._received[:count])
            self._decrypt_received()
        else:
            self._on_eof()

    def _decrypt_received(self) -> None:
        """Decrypt received data and deliver it. An error in the protocol aborts the transport."""
        if not self._reading:
            return
        pieces: list[bytes] = []
        failure: OSError | None = None
        at_eof = False
        try:
            while not at_eof and (self._incoming.pending or self._tls.pending()):
                pieces.append(self._tls.read(RECORD_BYTES))
                at_eof = not pieces[-1]
        except ssl.SSLWantReadError:
            pass  # the record is incomplete
        except OSError as error:
            failure = error
        if self._outgoing.pending:
            self._send_encrypted()
        self._deliver(pieces[0] if len(pieces) == 1 else b"".join(pieces))
        if failure is not None:
            self._close_socket(failure)
        elif at_eof:
            self._on_eof()

    def _deliver(self, data: bytes) -> None:
        if not data:
            return
        delivered = False
        try:
            self._protocol.data_received(data)
            delivered = True
        finally:
            if not delivered:
                self.abort()

    def _on_eof(self) -> None:
        if not self._closing:
            self._protocol.eof_received()
            self.close()

    # --- sending

    def _send_encrypted(self) -> None:
        encrypted = self._outgoing.read()
        if self._write_buffer:
            self._write_buffer += encrypted
            self._update_flow_control()
            return
        try:
            sent = self._sock.send(encrypted)
        except BlockingIOError, InterruptedError:
            sent = 0
        except OSError as error:
            self._close_socket(error)
            return
        if sent < len(encrypted):
            self._write_buffer += memoryview(encrypted)[sent:]
            self._loop.add_writer(self._sock, self._write_ready)
            self._update_flow_control()

    def _write_ready(self) -> None:
        try:
            sent = self._sock.send(self._write_buffer)
        except BlockingIOError, InterruptedError:
            return
        except OSError as error:
            self._close_socket(error)
            return
        del self._write_buffer[:sent]
        self._update_flow_control()
        if not self._write_buffer:
            self._loop.remove_writer(self._sock)
            if self._closing:
                self._shut_down()

    def _update_flow_control(self) -> None:
        """Pause the protocol above the high-water mark, and resume it once the buffer is empty."""
        if not self._writing_paused and len(self._write_buffer) > PAUSE_BYTES:
            self._writing_paused = True
            self._protocol.pause_writing()
        elif self._writing_paused and not self._write_buffer:
            self._writing_paused = False
            self._protocol.resume_writing()

    # --- closing

    def _shut_down(self) -> None:
        """Send close_notify and close without waiting for the peer's."""
        with suppress(OSError):
            self._tls.unwrap()
        _send_best_effort(self._sock, self._outgoing.read())
        self._close_socket(None)

    def _close_socket(self, error: OSError | None) -> None:
        """Close the socket now and notify the protocol in the next loop iteration."""
        self.pause_reading()
        self._closing = True
        if self._sock.fileno() < 0:
            return
        self._loop.remove_writer(self._sock)
        self._write_buffer.clear()
        self._sock.close()
        self._loop.call_soon(self._notify_closed, error)

    def _notify_closed(self, error: OSError | None) -> None:
        if not self._closed.done():
            self._closed.set_result(None)
        self._protocol.connection_lost(error)


def _advance_handshake(tls: ssl.SSLObject) -> bool:
    try:
        tls.do_handshake()
    except ssl.SSLWantReadError:
        return False
    return True


async def _receive_some(sock: socket.socket) -> bytes:
    data = await asyncio.get_running_loop().sock_recv(sock, READ_BYTES)
    if not data:
        raise ConnectionResetError("the peer closed the connection during the handshake")
    return data


def _send_best_effort(sock: socket.socket, data: bytes) -> None:
    """Send a few bytes on a best-effort basis, without blocking."""
    with suppress(OSError):
        sock.send(data)


def _peer_name(sock: socket.socket) -> Any:
    try:
        return sock.getpeername()
    except OSError:  # already disconnected
        return None
