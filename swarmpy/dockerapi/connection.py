"""Extends uvicorn's HTTP protocol with half-close and with hijacking, which ASGI lacks.

`docker attach`, `docker exec` and BuildKit take over their connection after the response head.
"""

import asyncio
from collections.abc import Mapping
from typing import Any

from starlette.types import Scope

from swarmpy.httpapi.server import ClientCertificateProtocol

type Stream = tuple[asyncio.StreamReader, asyncio.StreamWriter]

CONNECTION = "swarmpy.connection"
SERVER_OPTIONS: Mapping[str, Any] = {
    "ws": "none",
    "server_header": False,
    "h11_max_incomplete_event_size": 1 << 20,  # build arguments and credentials are in the head
}
HALF_CLOSED_S = 5.0
"""How long a response may take after the client has closed its side. The client may be gone."""


class DockerConnection(ClientCertificateProtocol):
    """One client connection. A handler gets it with `connection_of`."""

    _has_eof = False
    _closing: asyncio.TimerHandle | None = None

    def connection_made(self, transport: asyncio.Transport) -> None:  # type: ignore[override]
        super().connection_made(transport)
        self.app_state = {**self.app_state, CONNECTION: self}

    def connection_lost(self, exc: Exception | None) -> None:
        self._cancel_closing()
        self.app_state = {}  # breaks the reference cycle
        super().connection_lost(exc)

    def eof_received(self) -> bool:  # type: ignore[override]
        """Keep the connection open if a complete request still awaits its response."""
        cycle = self.cycle
        if not cycle or cycle.more_body or cycle.response_started:  # type: ignore[truthy-bool]
            return False
        self._has_eof, cycle.keep_alive = True, False
        self._closing = self.loop.call_later(HALF_CLOSED_S, self.transport.close)
        return True

    def _should_upgrade(self) -> bool:
        """Upgrades, including those to WebSocket, are the engine's to accept."""
        return False

    def hijack(self) -> Stream:
        """Detach the connection from the HTTP server. The caller must close the writer.

        Call it after the request body has been read, and send no ASGI response.

        Raises:
            ConnectionResetError: the client has disconnected.
        """
        if self.cycle.disconnected or self.transport.is_closing():
            raise ConnectionResetError
        self._cancel_closing()
        self.cycle.disconnected = True
        self.connections.discard(self)
        self.app_state = {}
        reader = asyncio.StreamReader()
        protocol = _HalfOpenProtocol(reader)
        self.transport.set_protocol(protocol)
        protocol.connection_made(self.transport)
        if not self._has_eof:
            self.flow.resume_reading()
        reader.feed_data(self.conn.trailing_data[0])
        if self._has_eof:
            reader.feed_eof()
        return reader, asyncio.StreamWriter(self.transport, protocol, reader, self.loop)

    def break_response(self) -> None:
        """Close the connection in the middle of a response, which signals a failure."""
        self.cycle.disconnected = True
        self.transport.close()

    def _cancel_closing(self) -> None:
        if self._closing is not None:
            self._closing.cancel()


class _HalfOpenProtocol(asyncio.StreamReaderProtocol):
    def eof_received(self) -> bool:
        super().eof_received()
        return True


def connection_of(scope: Scope) -> DockerConnection:
    connection: DockerConnection = scope["state"][CONNECTION]
    return connection
