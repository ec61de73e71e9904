"""Closing a TLS connection that its peer has reset."""

import asyncio
import socket
import ssl
import struct

import pytest

from swarmpy.rpc.dial import close_connection
from tests.ingress.support.certificates import certificate


async def test_a_connection_that_was_reset_closes_without_an_error(tmp_path):
    """Aborting it raises AttributeError on Python 3.11.2."""
    issued, file = certificate("shop.example"), tmp_path / "server.pem"
    file.write_bytes(issued.chain_pem + issued.key_pem)
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(file)

    async def reset(reader, writer):
        await reader.read(1)
        linger = struct.pack("ii", 1, 0)
        writer.get_extra_info("socket").setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, linger)
        writer.transport.abort()

    async with await asyncio.start_server(reset, "127.0.0.1", 0, ssl=context) as server:
        address = server.sockets[0].getsockname()
        reader, writer = await asyncio.open_connection(
            *address, ssl=ssl._create_unverified_context()
        )
        writer.write(b"x")
        with pytest.raises(ConnectionResetError):
            await reader.read()
        await close_connection(writer)
