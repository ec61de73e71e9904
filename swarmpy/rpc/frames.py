"""Length-prefixed messages on a byte stream: a 4-byte big-endian length, then protobuf."""

import asyncio
import struct
from typing import Final

from google.protobuf.message import DecodeError, Message

from swarmpy.errors import InvalidInput

FRAME_MAX_BYTES: Final = 64 * 1024
"""A join needs a few kilobytes, so a larger frame is not from a SwarmPy node."""


async def read_frame[M: Message](
    reader: asyncio.StreamReader, kind: type[M], max_bytes: int = FRAME_MAX_BYTES
) -> M:
    """Return the next message.

    Raises:
        InvalidInput: the frame is too long or cannot be decoded.
        asyncio.IncompleteReadError: the peer closed the connection.
    """
    (length,) = struct.unpack(">I", await reader.readexactly(4))
    if length > max_bytes:
        raise InvalidInput(f"a frame of {length} bytes is longer than {max_bytes}")
    try:
        return kind.FromString(await reader.readexactly(length))
    except DecodeError as error:
        raise InvalidInput(f"a frame does not contain a valid {kind.__name__}") from error


async def write_frame(
    writer: asyncio.StreamWriter, message: Message, max_bytes: int = FRAME_MAX_BYTES
) -> None:
    """Send one message. Raises OSError if the connection is closed."""
    put_frame(writer, message, max_bytes)
    await writer.drain()


def put_frame(
    writer: asyncio.StreamWriter, message: Message, max_bytes: int = FRAME_MAX_BYTES
) -> None:
    """Buffer one message for sending, without waiting for it to drain."""
    data = message.SerializeToString()
    assert len(data) <= max_bytes, f"{type(message).__name__} has {len(data)} bytes"
    writer.write(struct.pack(">I", len(data)) + data)
