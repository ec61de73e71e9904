"""Minimal upstream servers that respond with their name."""

import asyncio
import contextlib
import socket
from collections.abc import AsyncIterator

from swarmpy.pb.http_pb2 import Upstream


@contextlib.asynccontextmanager
async def task(name: str) -> AsyncIterator[Upstream]:
    """Run a server that responds to every request with its name."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with contextlib.suppress(asyncio.IncompleteReadError, ConnectionError):
            while True:
                await reader.readuntil(b"\r\n\r\n")
                writer.write(b"HTTP/1.1 200 OK\r\nContent-Length: 1\r\n\r\n" + name.encode())
                await writer.drain()
        writer.close()

    server = await asyncio.start_server(serve, "127.0.0.1", 0)
    port = server.sockets[0].getsockname()[1]
    try:
        yield Upstream(id=name, task_id=name, host="127.0.0.1", port=port)
    finally:
        server.close()


def free_port() -> int:
    """Return a port that is currently unused."""
    with socket.socket() as sock:
        sock.bind(("127.0.0.1", 0))
        port: int = sock.getsockname()[1]
        return port
