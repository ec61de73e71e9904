"""One query to an upstream server, over UDP or TCP."""

import asyncio
import socket

import dns.exception
import dns.message
import pytest

from swarmpy.dataplane.dns.forward import exchange
from tests.dataplane.dns.harness import responds_with, texts

QUERY = dns.message.make_query("example.com", "A")
RESPONSE = responds_with("192.0.2.1")(QUERY)
FRAME = RESPONSE.to_wire(prepend_length=True)
UNRELATED = responds_with("192.0.2.66")(dns.message.make_query("example.org", "A"))


async def test_invalid_and_unrelated_datagrams_are_skipped() -> None:
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind(("127.0.0.1", 0))
        server.setblocking(False)
        client = socket.socket(type=socket.SOCK_DGRAM)
        response = asyncio.create_task(exchange(QUERY, client, server.getsockname()))
        _, source = await asyncio.get_running_loop().sock_recvfrom(server, 512)
        for datagram in (b"", b"\xff" * 20, UNRELATED.to_wire(), RESPONSE.to_wire()):
            server.sendto(datagram, source)
        assert texts(await response) == ["192.0.2.1"]


async def over_tcp(sent: bytes) -> dns.message.Message:
    """Query a server that sends these bytes one by one."""

    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        await reader.readexactly(int.from_bytes(await reader.readexactly(2)))
        try:
            for byte in sent:
                writer.write(bytes([byte]))
                await asyncio.sleep(0)
        finally:
            writer.close()

    async with await asyncio.start_server(serve, "127.0.0.1", 0) as server:
        return await exchange(QUERY, socket.socket(), server.sockets[0].getsockname())


async def test_a_response_that_arrives_in_parts_is_read_completely() -> None:
    assert texts(await over_tcp(FRAME)) == ["192.0.2.1"]


@pytest.mark.parametrize(
    ("sent", "error"),
    [(FRAME[:-1], EOFError), (UNRELATED.to_wire(prepend_length=True), dns.exception.FormError)],
    ids=["incomplete", "unrelated"],
)
async def test_an_invalid_stream_is_an_error(sent: bytes, error: type[Exception]) -> None:
    with pytest.raises(error):
        await over_tcp(sent)
