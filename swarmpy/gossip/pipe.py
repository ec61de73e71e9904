"""Size-limited message framing on the socket between the daemon and its gossip process."""

import asyncio
from typing import Final

from swarmpy.pb.gossip_local_pb2 import GossipOrder, GossipReport
from swarmpy.rpc.frames import put_frame, read_frame

ENTRIES_PER_MESSAGE: Final = 200
MESSAGE_MAX_BYTES: Final = 4 << 20
"""Far larger than a message with that many entries."""


async def read_order(reader: asyncio.StreamReader) -> GossipOrder:
    """Return the daemon's next command. Raises IncompleteReadError if the pipe is closed."""
    return await read_frame(reader, GossipOrder, MESSAGE_MAX_BYTES)


async def read_report(reader: asyncio.StreamReader) -> GossipReport:
    """Return the process's next report. Raises IncompleteReadError if the process has exited."""
    return await read_frame(reader, GossipReport, MESSAGE_MAX_BYTES)


def put(writer: asyncio.StreamWriter, message: GossipOrder | GossipReport) -> None:
    """Queue a message for the other end."""
    put_frame(writer, message, MESSAGE_MAX_BYTES)
