"""The parent's handle on one worker process."""

import asyncio
import socket
import struct
from collections.abc import AsyncIterator, Sequence
from contextlib import asynccontextmanager
from typing import Final

from swarmpy.ingress.ports import Port
from swarmpy.pb.ingress_local_pb2 import (
    IngressListener,
    IngressListeners,
    IngressNews,
    IngressOrder,
)
from swarmpy.rpc.child_process import child_process
from swarmpy.rpc.frames import put_frame, read_frame

MESSAGE_MAX_BYTES: Final = 256 << 20
"""A table of 10,000 routes takes several megabytes."""
SEND_RETRY_S: Final = 0.01


class WorkerProcess:
    """The control channel to a running worker."""

    def __init__(
        self,
        control_socket: socket.socket,
        reader: asyncio.StreamReader,
        writer: asyncio.StreamWriter,
        pid: int,
    ) -> None:
        self.pid = pid
        self._socket = control_socket
        self._reader = reader
        self._writer = writer
        writer.transport.set_write_buffer_limits(0)

    async def send(self, order: IngressOrder) -> None:
        """Send a command. Raises OSError if the worker has exited."""
        put_frame(self._writer, order, MESSAGE_MAX_BYTES)
        await self._writer.drain()

    async def listen(self, ports: Sequence[tuple[Port, socket.socket]], log_every: int) -> None:
        """Pass copies of listening sockets to the worker. Raises OSError if it has exited."""
        listeners = [
            IngressListener(port=port.number, tls=port.is_tls, proxies=port.proxies)
            for port, _ in ports
        ]
        order = IngressOrder(listeners=IngressListeners(listeners=listeners, log_every=log_every))
        data = order.SerializeToString()
        frame = struct.pack(">I", len(data)) + data
        # A stream cannot carry descriptors, so send on the raw socket once the stream is drained.
        while True:
            await self._writer.drain()
            try:
                sent = socket.send_fds(self._socket, [frame], [sock.fileno() for _, sock in ports])
            except BlockingIOError:
                await asyncio.sleep(SEND_RETRY_S)
            else:
                assert sent == len(frame)
                return

    async def read(self) -> IngressNews:
        """Return the next message. Raises IncompleteReadError or OSError if the worker exited."""
        return await read_frame(self._reader, IngressNews, MESSAGE_MAX_BYTES)


@asynccontextmanager
async def spawn_worker() -> AsyncIterator[WorkerProcess]:
    """Run a worker for the duration of the block. If it exits early, its pipe is closed."""
    async with child_process("swarmpy.ingress.worker") as child:
        yield WorkerProcess(*child)
