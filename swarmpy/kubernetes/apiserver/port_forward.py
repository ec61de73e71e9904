"""Serves the two WebSocket port-forward protocols.

kubectl tunnels SPDY through the WebSocket, with a data stream and an error stream per connection.
Client libraries open one WebSocket per connection, with two channels per port.

Source:
https://github.com/kubernetes/enhancements/tree/master/keps/sig-api-machinery/4006-transition-spdy-to-websockets
"""

import asyncio
import contextlib
import struct
from collections.abc import AsyncIterator, Awaitable, Callable, Sequence
from functools import partial

from starlette.websockets import WebSocket, WebSocketState

from swarmpy.client.client import Client
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import SwarmPyError
from swarmpy.kubernetes.apiserver.spdy import Frame, Spdy
from swarmpy.kubernetes.pod_ports import PodPorts, StreamPair, pod_ports
from swarmpy.pb.objects_pb2 import Task

TUNNEL_PROTOCOL, CHANNEL_PROTOCOL = "SPDY/3.1+portforward.k8s.io", "v4.channel.k8s.io"
CHUNK_BYTES = 64 * 1024


async def forward_to_pod(client: Client, task: Task, socket: WebSocket) -> None:
    """Serve a port-forward request for a pod."""
    async with pod_ports(client, task) as ports:
        await forward(ports, socket)


async def forward(ports: PodPorts, socket: WebSocket) -> None:
    """Serve until the client disconnects."""
    if TUNNEL_PROTOCOL in socket.scope["subprotocols"]:
        await socket.accept(TUNNEL_PROTOCOL)
        await _Tunnel(ports, socket).run()
    else:
        await socket.accept(CHANNEL_PROTOCOL)
        await _serve_channels(ports, socket)


async def _receive_messages(socket: WebSocket) -> AsyncIterator[bytes]:
    while (message := await socket.receive())["type"] == "websocket.receive":
        yield message.get("bytes") or (message.get("text") or "").encode()


async def _copy_stream(
    reader: asyncio.StreamReader, send: Callable[[bytes], Awaitable[None]]
) -> None:
    while data := await reader.read(CHUNK_BYTES):
        await send(data)


async def _serve_channels(ports: PodPorts, socket: WebSocket) -> None:
    """Serve one connection per requested port, until the pod has closed all of them."""
    values = socket.query_params.getlist("ports")
    numbers = [int(text) for value in values for text in value.split(",") if text.isdecimal()]
    for channel in range(2 * len(numbers)):
        await socket.send_bytes(bytes([channel]) + struct.pack("<H", numbers[channel // 2]))
    connections: list[StreamPair] = []
    try:
        for number in numbers:
            connections.append(await ports.connect(number))  # noqa: PERF401  closed below
    except SwarmPyError as error:
        await socket.send_bytes(bytes([2 * len(connections) + 1]) + error.message.encode())
    else:
        await _relay_until_closed(connections, socket)
    for _, writer in connections:
        writer.close()
    if socket.client_state is WebSocketState.CONNECTED:
        await socket.close()


async def _relay_until_closed(connections: Sequence[StreamPair], socket: WebSocket) -> None:
    async def relay_to_client() -> None:
        async with TaskGroup() as group:
            for index, (reader, _) in enumerate(connections):
                group.create_task(_copy_stream(reader, partial(_send, socket, 2 * index)))

    async def relay_to_pod() -> None:
        async for data in _receive_messages(socket):
            if data and data[0] // 2 < len(connections):
                await _write_to_pod(Frame(data[0], data[1:]), connections[data[0] // 2][1])

    async with TaskGroup() as group:
        both = [group.create_task(relay_to_client()), group.create_task(relay_to_pod())]
        await asyncio.wait(both, return_when=asyncio.FIRST_COMPLETED)
        for task in both:
            task.cancel()


async def _send(socket: WebSocket, channel: int, data: bytes) -> None:
    await socket.send_bytes(bytes([channel]) + data)


class _Tunnel:
    """The SPDY tunnel that carries all connections of one `kubectl port-forward`."""

    def __init__(self, ports: PodPorts, socket: WebSocket) -> None:
        self._ports = ports
        self._socket = socket
        self._spdy = Spdy()
        self._errors: dict[str, int] = {}
        """Request ID -> its error stream."""
        self._writers: dict[int, asyncio.StreamWriter] = {}
        """Data stream -> the connection to the pod."""

    async def run(self) -> None:
        async with TaskGroup() as group:
            relays: list[asyncio.Task[None]] = []
            async for data in _receive_messages(self._socket):
                for frame in self._spdy.read(data):
                    if frame.headers.get("streamtype") == "data":
                        relays += await self._connect(frame, group)
                    elif frame.headers:
                        self._errors[frame.headers["requestid"]] = frame.stream
                        await self._socket.send_bytes(self._spdy.accept(frame.stream))
                    elif writer := self._writers.get(frame.stream):
                        await _write_to_pod(frame, writer)
            for task in relays:
                task.cancel()
        for writer in self._writers.values():
            writer.close()

    async def _connect(self, frame: Frame, group: TaskGroup) -> list[asyncio.Task[None]]:
        """Connect to the pod and return the task that relays its data; none if connecting fails."""
        stream, errors = frame.stream, self._errors.pop(frame.headers["requestid"])
        await self._socket.send_bytes(self._spdy.accept(stream))
        try:
            reader, writer = await self._ports.connect(int(frame.headers["port"]))
        except SwarmPyError as error:
            await self._close_streams(stream, errors, error.message)
            return []
        self._writers[stream] = writer

        async def relay_to_client() -> None:
            await _copy_stream(reader, lambda data: self._send(stream, data))
            await self._close_streams(stream, errors)

        return [group.create_task(relay_to_client())]

    async def _send(self, stream: int, data: bytes) -> None:
        await self._socket.send_bytes(self._spdy.write(stream, data))

    async def _close_streams(self, stream: int, errors: int, message: str = "") -> None:
        for number, data in ((errors, message.encode()), (stream, b"")):
            await self._socket.send_bytes(self._spdy.write(number, data, fin=True))


async def _write_to_pod(frame: Frame, writer: asyncio.StreamWriter) -> None:
    """Write a frame's data to the pod, which may have closed the connection."""
    with contextlib.suppress(OSError):
        writer.write(frame.data)
        await writer.drain()
        if frame.fin:
            writer.write_eof()
