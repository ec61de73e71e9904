"""One connection to another manager: ordered, length-prefixed frames with a bounded queue."""

import asyncio
import socket
import struct
import sys
from collections import deque
from collections.abc import Callable, Sequence
from typing import Final

from swarmpy.errors import InvalidInput

LENGTH: Final = struct.Struct(">I")
FRAME_MAX_BYTES: Final = 128 << 20
"""Snapshots are sent in chunks, so the largest frame is one group plus one proposal."""
QUEUE_MAX_BYTES: Final = 32 << 20
"""Unsent bytes at which further frames are refused, so one frame may exceed it. Higher: a slow peer
uses more memory, and heartbeats are delayed longer.
"""
SLICE_BYTES: Final = 1 << 20
"""A longer frame is encrypted in slices as the socket accepts them, rather than all at once."""
UNACKNOWLEDGED_MAX_MS: Final = 10_000
"""A link fails, and is dialled again, when sent data is not acknowledged for this long. All members
ping, so both ends notice. Without a limit, TCP's retransmission backoff prolongs a partition by up
to its own length, or two minutes. Lower: a congested link is closed sooner.
"""


class PeerLink(asyncio.Protocol):
    """A link to one peer. If both nodes dial at once, the `preferred` link is kept."""

    def __init__(self, peer_id: str, transport: asyncio.Transport, *, preferred: bool) -> None:
        self.peer_id = peer_id
        self.preferred = preferred
        self._transport = transport
        self._buffer = bytearray()
        """A partially received frame."""
        self._slices: deque[bytes | memoryview] = deque()
        """Data that has not been passed to the transport yet."""
        self._sliced_bytes = 0
        self._is_paused = False
        self._on_frames: Callable[[str, Sequence[bytes]], None] = lambda _peer, _frames: None
        self._closed: asyncio.Future[None] = asyncio.get_running_loop().create_future()

    async def run(self, on_frames: Callable[[str, Sequence[bytes]], None]) -> None:
        """Deliver received frames in batches until the connection closes.

        Raises:
            InvalidInput: a frame exceeds FRAME_MAX_BYTES.
            OSError: the connection failed.
        """
        self._on_frames = on_frames
        sock = self._transport.get_extra_info("socket")
        if sys.platform == "linux" and sock is not None and sock.family != socket.AF_UNIX:
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, UNACKNOWLEDGED_MAX_MS)
        self._transport.set_protocol(self)
        self._transport.resume_reading()
        await self._closed

    def send(self, frame: bytes) -> bool:
        """Queue a frame. Returns False if the link is closed or its buffer is full."""
        transport, length = self._transport, len(frame)
        if transport.is_closing() or length > FRAME_MAX_BYTES:
            return False
        if transport.get_write_buffer_size() + self._sliced_bytes >= QUEUE_MAX_BYTES:
            return False
        if length <= SLICE_BYTES and not self._slices:
            transport.write(LENGTH.pack(length) + frame)
            return True
        is_idle, view = not self._slices, memoryview(frame)
        self._slices.append(LENGTH.pack(length))
        self._slices.extend(view[at : at + SLICE_BYTES] for at in range(0, length, SLICE_BYTES))
        self._sliced_bytes += LENGTH.size + length
        if is_idle:
            self._write_slices()
        return True

    def _write_slices(self) -> None:
        while self._slices and not self._is_paused and not self._transport.is_closing():
            data = self._slices.popleft()
            self._sliced_bytes -= len(data)
            self._transport.write(data)

    def abort(self) -> None:
        """Close the link immediately. No further frames are delivered."""
        self._close(None)

    # --- asyncio.Protocol

    def pause_writing(self) -> None:
        self._is_paused = True

    def resume_writing(self) -> None:
        self._is_paused = False
        self._write_slices()

    def data_received(self, data: bytes) -> None:
        received: bytes | bytearray = data
        if self._buffer:
            self._buffer += data
            received = self._buffer
        frames: list[bytes] = []
        size, start, length = len(received), 0, 0
        while size >= start + LENGTH.size and length <= FRAME_MAX_BYTES:
            (length,) = LENGTH.unpack_from(received, start)
            end = start + LENGTH.size + length
            if size < end:
                break
            frames.append(bytes(memoryview(received)[start + LENGTH.size : end]))
            start = end
        if received is data:
            self._buffer += data[start:]
        else:
            del self._buffer[:start]
        if frames and not self._closed.done():
            self._on_frames(self.peer_id, frames)
        if length > FRAME_MAX_BYTES:
            self._close(_too_long(length))

    def connection_lost(self, exc: Exception | None) -> None:
        self._close(exc)

    def _close(self, error: Exception | None) -> None:
        if self._closed.done():
            return
        if error is None:
            self._closed.set_result(None)
        else:
            self._closed.set_exception(error)
        self._slices.clear()
        self._transport.abort()


def _too_long(length: int) -> InvalidInput:
    return InvalidInput(f"a frame of {length} bytes is longer than {FRAME_MAX_BYTES}")
