"""Opens TCP connections to a pod's ports through the managers, so that any host can use them."""

import asyncio
import socket
from collections.abc import AsyncIterator
from contextlib import aclosing, asynccontextmanager, closing, suppress
from typing import Final

from swarmpy.client.client import Client
from swarmpy.concurrency.task_group import TaskGroup, shielded
from swarmpy.errors import SwarmPyError
from swarmpy.pb.objects_pb2 import Task

CHUNK_BYTES: Final = 64 * 1024

type StreamPair = tuple[asyncio.StreamReader, asyncio.StreamWriter]


class PodPorts:
    """The ports of one pod; see `pod_ports`."""

    def __init__(self, client: Client, task: Task, group: TaskGroup) -> None:
        self._client = client
        self._task = task
        self._group = group
        self.relays: set[asyncio.Task[None]] = set()

    async def connect(self, port: int) -> StreamPair:
        """Return a connection, which the caller closes.

        Raises:
            PermissionDenied: the caller may not create pods/portforward.
            Unavailable: the pod does not accept the connection.
        """
        caller_socket, relay_socket = socket.socketpair()
        opened: asyncio.Future[SwarmPyError | None] = asyncio.get_running_loop().create_future()
        relay = self._group.create_task(self._relay(port, relay_socket, opened))
        self.relays.add(relay)
        relay.add_done_callback(self.relays.discard)
        with caller_socket:
            error = await shielded(opened)
            if error is None:
                return await asyncio.open_connection(sock=caller_socket.dup())
        raise error

    async def _relay(
        self, port: int, sock: socket.socket, opened: asyncio.Future[SwarmPyError | None]
    ) -> None:
        reader, writer = await asyncio.open_connection(sock=sock)
        frames = self._client.port_forward(self._task.id, port, _read_chunks(reader))
        try:
            with closing(writer), suppress(OSError):
                async with aclosing(frames):
                    await anext(frames)
                    opened.set_result(None)
                    async for frame in frames:
                        if frame.eof:
                            writer.write_eof()
                        else:
                            writer.write(frame.data)
                            await writer.drain()
        except SwarmPyError as error:
            if not opened.done():
                opened.set_result(error)


@asynccontextmanager
async def pod_ports(client: Client, task: Task) -> AsyncIterator[PodPorts]:
    """Provide access to a pod's ports. Open connections are closed when the block exits."""
    async with TaskGroup() as group:
        ports = PodPorts(client, task, group)
        yield ports
        for relay in ports.relays:
            relay.cancel()


async def _read_chunks(reader: asyncio.StreamReader) -> AsyncIterator[bytes]:
    with suppress(OSError):
        while data := await reader.read(CHUNK_BYTES):
            yield data
