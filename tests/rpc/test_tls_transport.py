"""The TLS transport delivers data in order and reports every disconnect."""

import asyncio
import socket
import ssl
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager

import pytest

from swarmpy.rpc.tls_transport import PAUSE_BYTES, TlsTransport, tls_handshake
from swarmpy.security.names import node_name
from swarmpy.security.tls_context import client_context, server_context
from tests.security.certificate_makers import node

SERVER, CLIENT = node("server1"), node("client1")
PROTOCOL = "test/1"


class RecordingProtocol(asyncio.Protocol):
    """Records the data and callbacks that it receives from its transport."""

    def __init__(self) -> None:
        self.data = bytearray()
        self.events: list[str] = []
        self.error: Exception | None = None

    def data_received(self, data: bytes) -> None:
        self.data += data

    def pause_writing(self) -> None:
        self.events.append("pause")

    def resume_writing(self) -> None:
        self.events.append("resume")

    def eof_received(self) -> None:
        self.events.append("eof")

    def connection_lost(self, exc: Exception | None) -> None:
        self.events.append("lost")
        self.error = exc


def listen(transport: TlsTransport, recorder: RecordingProtocol) -> RecordingProtocol:
    transport.set_protocol(recorder)
    transport.resume_reading()
    return recorder


@asynccontextmanager
async def both_ends() -> AsyncIterator[tuple[TlsTransport, TlsTransport]]:
    left, right = socket.socketpair()
    for end in (left, right):
        end.setblocking(False)
    server, client = await asyncio.gather(
        tls_handshake(left, server_context(SERVER, [PROTOCOL]), server_side=True),
        tls_handshake(right, client_context(CLIENT, PROTOCOL), server_name=node_name("server1")),
    )
    try:
        yield server, client
    finally:
        for transport in (server, client):
            transport.abort()
            await transport.wait_closed()


async def yield_to_loop(count: int = 3) -> None:
    for _ in range(count):
        await asyncio.sleep(0)


async def until_received(recorder: RecordingProtocol, size: int) -> None:
    async with asyncio.timeout(30):
        while len(recorder.data) < size:
            await asyncio.sleep(0)


@pytest.mark.parametrize("size", [1, 16_384, 16_385, 3_000_000])
async def test_written_data_arrives_complete_and_in_order(size: int) -> None:
    async with both_ends() as (server, client):
        recorder = listen(client, RecordingProtocol())
        sent = bytes(range(256)) * (size // 256 + 1)
        server.write(sent[:size])
        server.write(b"and more")
        await until_received(recorder, size + 8)
        assert recorder.data == sent[:size] + b"and more"


async def test_data_is_buffered_until_reading_starts() -> None:
    async with both_ends() as (server, client):
        server.write(b"early")
        await yield_to_loop()
        recorder = listen(client, RecordingProtocol())
        await until_received(recorder, 5)


async def test_a_full_write_buffer_pauses_the_writer() -> None:
    async with both_ends() as (server, client):
        writer = listen(server, RecordingProtocol())
        while server.get_write_buffer_size() <= PAUSE_BYTES:
            server.write(bytes(PAUSE_BYTES))
        assert writer.events == ["pause"]
        listen(client, RecordingProtocol())
        async with asyncio.timeout(30):
            while writer.events != ["pause", "resume"]:
                await asyncio.sleep(0)
        assert server.get_write_buffer_size() == 0


async def test_close_flushes_the_write_buffer() -> None:
    async with both_ends() as (server, client):
        writer, sent = listen(server, RecordingProtocol()), 0
        while not server.get_write_buffer_size():
            server.write(bytes(PAUSE_BYTES))
            sent += PAUSE_BYTES
        server.close()
        server.write(b"too late")
        recorder = listen(client, RecordingProtocol())
        await until_received(recorder, sent)
        await server.wait_closed()
        await client.wait_closed()
        await yield_to_loop()
        assert (len(recorder.data), recorder.events, recorder.error) == (
            sent,
            ["eof", "lost"],
            None,
        )
        assert writer.events[-1] == "lost"


async def test_abort_notifies_both_ends_once() -> None:
    async with both_ends() as (server, client):
        recorders = [listen(transport, RecordingProtocol()) for transport in (server, client)]
        server.abort()
        server.abort()
        await client.wait_closed()
        await yield_to_loop()
        assert [recorder.events for recorder in recorders] == [["lost"], ["eof", "lost"]]


async def test_a_corrupt_record_closes_the_connection() -> None:
    async with both_ends() as (server, client):
        recorder = listen(client, RecordingProtocol())
        server.get_extra_info("socket").send(b"\x17\x03\x03\x00\x20" + bytes(32))
        await client.wait_closed()
        await yield_to_loop()
        assert isinstance(recorder.error, ssl.SSLError)


async def test_an_exception_in_the_protocol_closes_the_connection() -> None:
    class Broken(RecordingProtocol):
        def data_received(self, data: bytes) -> None:
            raise AssertionError("a bug")

    errors: list[object] = []
    loop = asyncio.get_running_loop()
    loop.set_exception_handler(lambda _loop, context: errors.append(context["exception"]))
    async with both_ends() as (server, client):
        listen(client, Broken())
        server.write(b"x")
        await client.wait_closed()
    assert len(errors) == 1
    assert isinstance(errors[0], AssertionError)


async def test_a_disconnect_during_the_handshake_raises_and_closes_the_socket() -> None:
    left, right = socket.socketpair()
    left.setblocking(False)
    right.close()
    with pytest.raises(OSError, match=r"closed the connection|reset|Broken pipe"):
        await tls_handshake(left, server_context(SERVER, [PROTOCOL]), server_side=True)
    assert left.fileno() < 0
