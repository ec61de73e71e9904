"""Carries the dashboard's requests from this node's ingress router to a manager.

    browser ─TLS─▶ ingress worker ─loopback─▶ relay ─mutual TLS─▶ a manager's dashboard port

The router has no node certificate and speaks plain HTTP to its upstreams, so it needs this hop.
"""

import asyncio
from collections.abc import Callable, Sequence

from swarmpy.dataplane.api_relay import CONNECT_TIMEOUT_S, CONNECTIONS_MAX, copy_stream
from swarmpy.security.names import MANAGER_NAME
from swarmpy.security.tls_context import TlsCredentials, client_context

HANDSHAKE_TIMEOUT_S = 15.0


class TlsDashboardRelay:
    """Implements `DashboardRelay`."""

    def __init__(
        self, identity: Callable[[], TlsCredentials], managers: Callable[[], Sequence[str]]
    ) -> None:
        """`managers` returns their IP addresses, and may read a file."""
        self._identity = identity
        self._managers = managers
        self._manager_port = 0
        self._preferred = ""
        """The manager that responded last."""
        self._server: asyncio.Server | None = None
        self._clients: set[asyncio.StreamWriter] = set()

    async def listen(self, manager_port: int) -> tuple[str, int]:
        self._manager_port = manager_port
        if self._server is None:
            self._server = await asyncio.start_server(self._serve, "127.0.0.1", 0)
        host, port = self._server.sockets[0].getsockname()
        return host, port

    def close(self) -> None:
        if self._server is not None:
            self._server.close()
            self._server = None
        for client in self._clients:
            client.transport.abort()

    async def _serve(self, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        self._clients.add(client)
        try:
            if len(self._clients) <= CONNECTIONS_MAX and (connected := await self._connect()):
                responses, manager = connected
                await asyncio.gather(copy_stream(reader, manager), copy_stream(responses, client))
        finally:
            self._clients.discard(client)
            client.close()

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter] | None:
        tls = client_context(self._identity(), "http/1.1")
        for host in sorted(await asyncio.to_thread(self._managers), key=self._preferred.__ne__):
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    reader, writer = await asyncio.open_connection(host, self._manager_port)
                # A manager loads the dashboard on its first connection, which takes a while.
                await writer.start_tls(
                    tls, server_hostname=MANAGER_NAME, ssl_handshake_timeout=HANDSHAKE_TIMEOUT_S
                )
            except OSError:
                continue
            self._preferred = host
            return reader, writer
        return None
