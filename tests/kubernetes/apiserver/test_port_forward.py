"""kubectl's SPDY tunnel, with a local server in place of the pod."""

import asyncio
from collections.abc import AsyncIterator
from typing import Any, cast

import pytest

from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.port_forward import TUNNEL_PROTOCOL, forward
from swarmpy.kubernetes.apiserver.spdy import Spdy
from swarmpy.kubernetes.pod_ports import PodPorts, StreamPair
from tests.kubernetes.apiserver.test_spdy import FakeKubectl


class FakeSocket:
    def __init__(self) -> None:
        self.scope = {"subprotocols": [TUNNEL_PROTOCOL]}
        self.incoming: asyncio.Queue[bytes | None] = asyncio.Queue()
        self.frames: asyncio.Queue[tuple[int, bytes, bool]] = asyncio.Queue()

    async def accept(self, protocol: str) -> None:
        assert protocol == TUNNEL_PROTOCOL

    async def receive(self) -> dict[str, Any]:
        data = await self.incoming.get()
        return {
            "type": "websocket.disconnect" if data is None else "websocket.receive",
            "bytes": data,
        }

    async def send_bytes(self, data: bytes) -> None:
        if not data.startswith(b"\x80"):  # skip SYN_REPLY control frames
            [frame] = Spdy().read(data)
            self.frames.put_nowait((frame.stream, frame.data, frame.fin))


class OnePort(PodPorts):
    def __init__(self, port: int) -> None:
        self._port = port

    async def connect(self, port: int) -> StreamPair:
        if port != 80:
            raise NotFound("there is only port 80")
        return await asyncio.open_connection("127.0.0.1", self._port)


@pytest.fixture
async def socket() -> AsyncIterator[FakeSocket]:
    async def echo_uppercase(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write((await reader.read()).upper())
        writer.close()

    server = await asyncio.start_server(echo_uppercase, "127.0.0.1", 0)
    socket = FakeSocket()
    ports = OnePort(server.sockets[0].getsockname()[1])
    serving = asyncio.create_task(forward(ports, cast("Any", socket)))
    yield socket
    socket.incoming.put_nowait(None)
    await serving
    server.close()


async def _check_round_trip(socket: FakeSocket, kubectl: FakeKubectl, first: int) -> None:
    """Open a connection, send data and check the reply."""
    number = str(first)
    for data in (
        kubectl.open(first, streamtype="error", port="80", requestid=number),
        kubectl.open(first + 2, streamtype="data", port="80", requestid=number),
        Spdy.write(first + 2, b"hello"),
        Spdy.write(first + 2, b"", fin=True),
    ):
        socket.incoming.put_nowait(data)
    assert [await socket.frames.get() for _ in range(3)] == [
        (first + 2, b"HELLO", False),
        (first, b"", True),
        (first + 2, b"", True),
    ]


async def test_data_is_forwarded_in_both_directions(socket: FakeSocket) -> None:
    kubectl = FakeKubectl()
    for first in (1, 5):
        await _check_round_trip(socket, kubectl, first)


async def test_an_unknown_port_is_reported_and_the_tunnel_stays_usable(socket: FakeSocket) -> None:
    kubectl = FakeKubectl()
    socket.incoming.put_nowait(kubectl.open(1, streamtype="error", port="81", requestid="0"))
    socket.incoming.put_nowait(kubectl.open(3, streamtype="data", port="81", requestid="0"))
    assert await socket.frames.get() == (1, b"there is only port 80", True)
    assert await socket.frames.get() == (3, b"", True)
    await _check_round_trip(socket, kubectl, 5)
