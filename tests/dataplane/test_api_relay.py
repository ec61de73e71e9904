"""The relay from pods to the Kubernetes API, on loopback addresses."""

import asyncio
import socket
from contextlib import closing

from swarmpy.dataplane.api_relay import TcpApiRelay

SUBNET, GATEWAY = "127.77.0.0/24", "127.77.0.254"


async def echo_line(reader, writer):
    writer.write(await reader.readline())
    writer.close()


async def exchange(port, source):
    reader, writer = await asyncio.open_connection(GATEWAY, port, local_addr=(source, 0))
    with closing(writer):
        writer.write(b"ping\n")
        try:
            return await reader.read()
        except ConnectionResetError:
            return b""


async def test_it_skips_a_stopped_manager_and_serves_only_its_subnet():
    manager = await asyncio.start_server(echo_line, "127.0.0.1", 0)
    with closing(manager), socket.socket() as stopped, closing(TcpApiRelay()) as relay:
        stopped.bind(("127.0.0.1", 0))
        ports = (stopped.getsockname()[1], manager.sockets[0].getsockname()[1])
        port = await relay.listen(SUBNET)
        assert await exchange(port, "127.77.0.2") == b""
        relay.set_managers([f"127.0.0.1:{number}" for number in ports])
        assert await relay.listen(SUBNET) == port
        assert await exchange(port, "127.77.0.2") == b"ping\n"
        assert await exchange(port, "127.78.0.2") == b""
