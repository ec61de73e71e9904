"""A TLS server transport that supports half-close, which asyncio's does not.

`docker exec -i` signals the end of its input with close_notify and continues to read the output.

Source: RFC 8446, section 6.1.
"""

import asyncio
import contextlib
import ssl
from typing import Any

HANDSHAKE_TIMEOUT_S = 10.0
READ_BYTES = 64 << 10


class TlsServer(asyncio.Protocol, asyncio.Transport):
    """The protocol of a TCP connection and, after the handshake, the transport of `inner`."""

    def __init__(self, context: ssl.SSLContext, inner: asyncio.Protocol) -> None:
        super().__init__()
        self._inner = inner
        self._incoming, self._outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self._tls = context.wrap_bio(self._incoming, self._outgoing, server_side=True)
        self._loop = asyncio.get_running_loop()
        self._is_established = False
        self._is_paused = False
        self._has_tcp_eof = False
        self._has_reported_eof = False

    # --- as the protocol of the TCP connection

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        self._tcp = transport
        self._handshake_timer = self._loop.call_later(HANDSHAKE_TIMEOUT_S, transport.abort)

    def data_received(self, data: bytes) -> None:
        self._incoming.write(data)
        self._process()

    def eof_received(self) -> bool:
        if self._has_reported_eof or not self._is_established:
            return False
        self._has_tcp_eof = True
        self._process()
        return True

    def connection_lost(self, exc: Exception | None) -> None:
        self._handshake_timer.cancel()
        if self._is_established:
            self._inner.connection_lost(exc)

    def pause_writing(self) -> None:
        self._inner.pause_writing()

    def resume_writing(self) -> None:
        self._inner.resume_writing()

    def _process(self) -> None:
        try:
            if not self._is_established:
                self._tls.do_handshake()
                self._handshake_timer.cancel()
                self._is_established = True
                self._inner.connection_made(self)
            while not (self._is_paused or self._has_reported_eof or self.is_closing()):
                self._deliver(self._tls.read(READ_BYTES))
        except ssl.SSLWantReadError:
            if self._has_tcp_eof:
                self._deliver(b"")
        except ssl.SSLError:
            self._flush()  # the alert
            self._tcp.close()
        self._flush()

    def _deliver(self, data: bytes) -> None:
        if data:
            self._inner.data_received(data)
            return
        self._has_reported_eof = True
        if not self._inner.eof_received():
            self.close()

    def _flush(self) -> None:
        if (data := self._outgoing.read()) and not self.is_closing():
            self._tcp.write(data)

    # --- as the transport of the inner protocol

    def write(self, data: bytes | bytearray | memoryview) -> None:
        if data and not self.is_closing():
            self._tls.write(data)
            self._flush()

    def close(self) -> None:
        if not self.is_closing():
            with contextlib.suppress(ssl.SSLError):  # the client's close_notify is not awaited
                self._tls.unwrap()
            self._flush()
            self._tcp.close()

    def abort(self) -> None:
        self._tcp.abort()

    def is_closing(self) -> bool:
        return self._tcp.is_closing()

    def can_write_eof(self) -> bool:
        return False

    def pause_reading(self) -> None:
        self._is_paused = True
        self._tcp.pause_reading()

    def resume_reading(self) -> None:
        self._is_paused = False
        self._tcp.resume_reading()
        self._loop.call_soon(self._process)

    def set_protocol(self, protocol: asyncio.Protocol) -> None:  # type: ignore[override]
        self._inner = protocol

    def get_protocol(self) -> asyncio.Protocol:
        return self._inner

    def get_extra_info(self, name: str, default: Any = None) -> Any:
        own = {"ssl_object": self._tls, "sslcontext": self._tls.context}
        return own[name] if name in own else self._tcp.get_extra_info(name, default)
