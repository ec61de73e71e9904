"""Relays TCP connections from this node's pods to the Kubernetes API. TLS passes through."""

import asyncio
import ipaddress
import socket
from collections.abc import Sequence
from contextlib import suppress
from typing import Final

from swarmpy.core.network.overlay import default_gateway
from swarmpy.rpc.address import split_address

CONNECT_TIMEOUT_S: Final = 2.0
CONNECTIONS_MAX: Final = 2048
CONNECTIONS_PER_POD_MAX: Final = 128
CHUNK_BYTES: Final = 1 << 16
IP_FREEBIND: Final = 15
"""Allows binding to the gateway address before the network's first container creates it."""
KEEPALIVE: Final = (
    (socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1),
    (socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 15),
    (socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 5),
    (socket.IPPROTO_TCP, socket.TCP_KEEPCNT, 3),
)
"""Watches are mostly idle. This ends those of a lost manager or a removed pod within 30 s."""


class TcpApiRelay:
    """Implements `ApiRelay`."""

    def __init__(self) -> None:
        self._managers: Sequence[str] = ()
        self._subnet = ""
        self._server: asyncio.Server | None = None
        self._clients: dict[asyncio.StreamWriter, str] = {}
        """The open connections, each with its client's address."""

    def set_managers(self, addresses: Sequence[str]) -> None:
        self._managers = tuple(addresses)

    async def listen(self, subnet: str, port: int = 0) -> int:
        if self._server is None or subnet != self._subnet:
            self.close()
            listener = socket.socket()
            try:
                listener.setsockopt(socket.IPPROTO_IP, IP_FREEBIND, 1)
                listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
                listener.bind((default_gateway(subnet), port))
            except OSError:
                listener.close()
                raise
            self._subnet = subnet
            self._server = await asyncio.start_server(self._serve, sock=listener)
        return int(self._server.sockets[0].getsockname()[1])

    def close(self) -> None:
        if self._server is not None:
            self._server.close()
            self._server = None
        for client in self._clients:
            client.transport.abort()

    def _admits(self, address: str) -> bool:
        return (
            ipaddress.ip_address(address) in ipaddress.ip_network(self._subnet)
            and len(self._clients) < CONNECTIONS_MAX
            and list(self._clients.values()).count(address) < CONNECTIONS_PER_POD_MAX
        )

    async def _serve(self, reader: asyncio.StreamReader, client: asyncio.StreamWriter) -> None:
        peer = client.get_extra_info("peername")
        try:
            if peer is None or not self._admits(peer[0]):
                return
            self._clients[client] = peer[0]
            if (connected := await self._connect()) is not None:
                responses, manager = connected
                await asyncio.gather(copy_stream(reader, manager), copy_stream(responses, client))
        finally:
            self._clients.pop(client, None)
            client.close()

    async def _connect(self) -> tuple[asyncio.StreamReader, asyncio.StreamWriter] | None:
        """Connect to the first manager that responds. One that does not is tried last next time."""
        for address in self._managers:
            try:
                async with asyncio.timeout(CONNECT_TIMEOUT_S):
                    return await asyncio.open_connection(*split_address(address))
            except OSError:
                self._managers = sorted(self._managers, key=address.__eq__)
        return None


async def copy_stream(source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
    """Copy until either side ends. Closing the target then ends the opposite direction too."""
    try:
        with suppress(OSError):
            for option in KEEPALIVE:
                target.get_extra_info("socket").setsockopt(*option)
            while data := await source.read(CHUNK_BYTES):
                target.write(data)
                await target.drain()
    finally:
        target.close()
