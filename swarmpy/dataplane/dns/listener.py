"""Serves DNS over UDP and TCP on one address."""

import asyncio
import socket
from collections.abc import Callable
from typing import Final, Protocol, cast

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.system.listening_sockets import ListeningSockets

CONNECTIONS_MAX: Final = 64
IDLE_TIMEOUT_S: Final = 10.0
"""Idle timeout of a TCP connection."""

type Address = tuple[str, int]


class QueryHandler(Protocol):
    """Handles the queries that a listener receives."""

    def datagram(self, data: bytes, source: str, reply: Callable[[bytes], None]) -> None:
        """Handle a UDP query. Call `reply` at most once, now or later."""

    async def stream(self, data: bytes, source: str) -> bytes | None:
        """Handle a TCP query. Return the response, or None to close the connection."""


class Listener:
    """The UDP and TCP sockets of one address. Created by `open`."""

    def __init__(self, transport: asyncio.DatagramTransport, stream: socket.socket) -> None:
        self._transport = transport
        self._stream = stream
        self._accepting: asyncio.Task[None] | None = None

    @staticmethod
    async def open(
        address: Address, handler: QueryHandler, group: TaskGroup, sockets: ListeningSockets
    ) -> Listener:
        """Return a listener whose tasks run in `group`. Raises OSError."""
        family = socket.AF_INET6 if ":" in address[0] else socket.AF_INET
        loop = asyncio.get_running_loop()
        datagrams = sockets.take(socket.SOCK_DGRAM, *address)
        stream = sockets.take(socket.SOCK_STREAM, *address)
        if datagrams is None or stream is None:
            datagrams, stream = map(sockets.track, _bind(family, address))
        transport, _ = await loop.create_datagram_endpoint(
            lambda: _UdpProtocol(handler), sock=datagrams
        )
        listener = Listener(transport, stream)
        listener._accepting = group.create_task(_accept(stream, handler))
        return listener

    def close(self) -> None:
        """Stop serving. Pending queries get no response."""
        self._transport.abort()
        if self._accepting is not None:
            self._accepting.cancel()


class _UdpProtocol(asyncio.DatagramProtocol):
    def __init__(self, handler: QueryHandler) -> None:
        self._handler = handler
        self._transport: asyncio.DatagramTransport | None = None

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast("asyncio.DatagramTransport", transport)

    def datagram_received(self, data: bytes, addr: tuple[str, int]) -> None:
        self._handler.datagram(data, addr[0], lambda answer: self._send(answer, addr))

    def _send(self, answer: bytes, addr: tuple[str, int]) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.sendto(answer, addr)


def _bind(family: socket.AddressFamily, address: Address) -> tuple[socket.socket, socket.socket]:
    datagrams = socket.socket(family, socket.SOCK_DGRAM)
    stream = socket.socket(family, socket.SOCK_STREAM)
    try:
        stream.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        for sock in (datagrams, stream):
            sock.setblocking(False)
            sock.bind(address)
        stream.listen(CONNECTIONS_MAX)
    except OSError:
        datagrams.close()
        stream.close()
        raise
    return datagrams, stream


async def _accept(stream: socket.socket, handler: QueryHandler) -> None:
    """Accept connections. At the limit, wait for one to close."""
    loop = asyncio.get_running_loop()
    slots = asyncio.Semaphore(CONNECTIONS_MAX)
    with stream:
        async with TaskGroup() as connections:
            while True:
                await slots.acquire()
                try:
                    sock, address = await loop.sock_accept(stream)
                except OSError:  # out of file descriptors, or the client has disconnected
                    slots.release()
                    await asyncio.sleep(0.1)
                    continue
                task = connections.create_task(_serve_connection(sock, address[0], handler))
                task.add_done_callback(lambda _: slots.release())


async def _serve_connection(sock: socket.socket, source: str, handler: QueryHandler) -> None:
    """Answer length-prefixed queries, one at a time."""
    loop = asyncio.get_running_loop()
    with sock:
        try:
            while True:
                async with asyncio.timeout(IDLE_TIMEOUT_S):
                    length = int.from_bytes(await _read_exactly(sock, 2), "big")
                    data = await _read_exactly(sock, length)
                answer = await handler.stream(data, source)
                if answer is None:
                    return
                async with asyncio.timeout(IDLE_TIMEOUT_S):
                    await loop.sock_sendall(sock, len(answer).to_bytes(2, "big") + answer)
        except OSError, EOFError, TimeoutError:
            return


async def _read_exactly(sock: socket.socket, length: int) -> bytes:
    """Read exactly `length` bytes. Raises EOFError or OSError."""
    loop = asyncio.get_running_loop()
    data = b""
    while len(data) < length:
        chunk = await loop.sock_recv(sock, length - len(data))
        if not chunk:
            raise EOFError
        data += chunk
    return data
