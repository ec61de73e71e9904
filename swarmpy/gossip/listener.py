"""Accepts a limited number of gossip streams and completes the TLS handshake before reading."""

import asyncio
import socket
import ssl
from collections.abc import Awaitable, Callable
from typing import Final

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import WrongState
from swarmpy.rpc.address import split_address
from swarmpy.rpc.dial import CLOSE_TIMEOUT_S, close_connection

MAX_CONNECTIONS: Final = 64
"""Limit on concurrent streams. Further connections are closed before the TLS handshake."""
HANDSHAKE_TIMEOUT_S: Final = 3.0
ACCEPT_RETRY_S: Final = 0.1

type Handler = Callable[[asyncio.StreamReader, asyncio.StreamWriter], Awaitable[None]]


class Listener:
    """A TCP listener that binds when created. Call `run` in a task of the owner's TaskGroup."""

    def __init__(self, address: str) -> None:
        """Bind to host:port. Raises WrongState if the address is in use or not on this host."""
        host, port = split_address(address)
        family = socket.AF_INET6 if ":" in host else socket.AF_INET
        try:
            self._socket = socket.create_server(
                (host, port), family=family, backlog=128, dualstack_ipv6=host == "::"
            )
        except OSError as error:
            raise WrongState(
                f"cannot listen on {address}: {error.strerror}",
                remedy="stop the program that uses the port, or choose another --gossip-port",
            ) from error
        self._socket.setblocking(False)
        self._active = 0

    async def run(self, handler: Handler, context: Callable[[], ssl.SSLContext | None]) -> None:
        """Serve until cancelled. `context` is called for each stream; None disables TLS.

        `handler` must not raise. Its stream is closed when it returns.
        """
        pending: set[socket.socket] = set()
        try:
            async with TaskGroup() as streams:
                await self._accept_loop(streams, handler, context, pending)
        finally:
            for sock in pending:  # accepted, but their tasks were cancelled before they started
                sock.close()

    async def _accept_loop(
        self,
        streams: TaskGroup,
        handler: Handler,
        context: Callable[[], ssl.SSLContext | None],
        pending: set[socket.socket],
    ) -> None:
        loop = asyncio.get_running_loop()
        while True:
            try:
                sock, _ = await loop.sock_accept(self._socket)
            except OSError:  # out of file descriptors, most likely
                await asyncio.sleep(ACCEPT_RETRY_S)
                continue
            if self._active >= MAX_CONNECTIONS:
                sock.close()
                continue
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._active += 1
            pending.add(sock)
            streams.create_task(self._serve(sock, handler, context(), pending))

    async def _serve(
        self,
        sock: socket.socket,
        handler: Handler,
        context: ssl.SSLContext | None,
        pending: set[socket.socket],
    ) -> None:
        pending.discard(sock)
        try:
            await self._handshake_and_handle(sock, handler, context)
        finally:
            self._active -= 1

    async def _handshake_and_handle(
        self, sock: socket.socket, handler: Handler, context: ssl.SSLContext | None
    ) -> None:
        loop = asyncio.get_running_loop()
        reader = asyncio.StreamReader(loop=loop)
        protocol = asyncio.StreamReaderProtocol(reader, loop=loop)
        try:
            transport, _ = await loop.connect_accepted_socket(
                lambda: protocol,
                sock,
                ssl=context,
                ssl_handshake_timeout=None if context is None else HANDSHAKE_TIMEOUT_S,
                ssl_shutdown_timeout=None if context is None else CLOSE_TIMEOUT_S,
            )
        except OSError:
            return
        writer = asyncio.StreamWriter(transport, protocol, reader, loop)
        try:
            await handler(reader, writer)
        finally:
            await close_connection(writer)

    def close(self) -> None:
        self._socket.close()
