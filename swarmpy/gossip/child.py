"""The daemon's handle on one running gossip process."""

import asyncio
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from typing import Final

from swarmpy.gossip import pipe
from swarmpy.pb.gossip_local_pb2 import GossipOrder, GossipReport
from swarmpy.rpc.child_process import child_process

SEND_BUFFER_MAX_BYTES: Final = 16 << 20
"""Limit on unsent commands. A process that falls further behind is considered hung."""


class ProcessHandle:
    """Sends commands to a gossip process and reads its reports."""

    def __init__(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        self._reader = reader
        self._writer = writer

    def send(self, order: GossipOrder) -> None:
        """Queue a command. If the process has stopped reading, it is terminated and
        `read` raises.
        """
        if self._writer.transport.get_write_buffer_size() > SEND_BUFFER_MAX_BYTES:
            self.terminate()
        if not self._writer.is_closing():
            pipe.put(self._writer, order)

    def terminate(self) -> None:
        """Close the pipe, which makes the process exit and `read` raise."""
        self._writer.transport.abort()

    async def read(self) -> GossipReport:
        """Return the next report. Raises IncompleteReadError or OSError once the process exits."""
        return await pipe.read_report(self._reader)


@asynccontextmanager
async def spawn_gossip_process() -> AsyncIterator[ProcessHandle]:
    """Run a gossip process for the duration of the block. If it exits early, its pipe closes."""
    async with child_process("swarmpy.gossip") as (_, reader, writer, _):
        yield ProcessHandle(reader, writer)
