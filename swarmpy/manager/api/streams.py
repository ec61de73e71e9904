"""Relays a client's TCP connection to a task. Task ports accept connections from nodes only."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator
from contextlib import closing, suppress
from typing import Final

from swarmpy.core.model.events import task_name
from swarmpy.core.model.task import is_ended
from swarmpy.core.network.node_ports import node_port
from swarmpy.errors import InvalidInput, Unavailable
from swarmpy.manager.api.lookup import find_task
from swarmpy.manager.context import Seat
from swarmpy.manager.server import Send
from swarmpy.pb.control_pb2 import PortForwardFrame
from swarmpy.task_group import TaskGroup

CONNECT_S: Final = 5.0
PIECE_BYTES: Final = 64 * 1024


class PortForward:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def port_forward(self, frames: AsyncIterator[PortForwardFrame], send: Send) -> None:
        """Relay until both directions have ended. The first frame names the task and the port."""
        first = await anext(frames, PortForwardFrame())
        if not first.task:
            raise InvalidInput("the first port-forward frame must name a task and a port")
        reader, writer = await self._connect(first)
        with closing(writer):
            await send(PortForwardFrame())
            try:
                async with TaskGroup() as group:
                    group.create_task(_to_task(frames, writer))
                    group.create_task(_to_client(reader, send))
            except* Unavailable as errors:  # the client hung up
                raise errors.exceptions[0] from None

    async def _connect(
        self, request: PortForwardFrame
    ) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        view = await self._seat.read()
        task = find_task(view, request.task)
        if is_ended(task):  # its port on the node may belong to another task by now
            raise Unavailable(f"task {task_name(task)} has ended")
        port = node_port(task, request.port)
        try:
            async with asyncio.timeout(CONNECT_S):
                return await asyncio.open_connection(
                    view.nodes.get(task.node_id).status.address, port
                )
        except OSError as error:
            raise Unavailable(f"port {request.port}: {error.strerror or 'no answer'}") from error


async def _to_task(frames: AsyncIterator[PortForwardFrame], writer: asyncio.StreamWriter) -> None:
    with suppress(OSError):
        async for frame in frames:
            writer.write(frame.data)
            await writer.drain()
        writer.write_eof()


async def _to_client(reader: asyncio.StreamReader, send: Send) -> None:
    with suppress(OSError):
        while data := await reader.read(PIECE_BYTES):
            await send(PortForwardFrame(data=data))
    await send(PortForwardFrame(eof=True))
