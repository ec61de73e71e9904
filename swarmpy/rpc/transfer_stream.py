"""Implements TransferStream on any connection that carries TransferFrames.

Each side ends with a close frame and disconnects once it has received the other's, so neither data
nor an error is lost in transit.
"""

import asyncio
from collections import deque
from collections.abc import AsyncIterator, Awaitable, Callable, Coroutine
from contextlib import asynccontextmanager, suppress
from functools import partial
from typing import IO, Any, Final

from swarmpy.concurrency.task_group import TaskGroup, cancel_and_wait
from swarmpy.errors import SwarmPyError, Unavailable, error_classes, wire_name
from swarmpy.interfaces.transfer import MAX_FRAME_BYTES, TransferStream
from swarmpy.pb.errors_pb2 import ErrorDetail
from swarmpy.pb.transfer_pb2 import TransferClose, TransferFrame

QUEUED_FRAMES: Final = 2
"""Frames buffered in each direction before the sender blocks."""
CLOSE_TIMEOUT_S: Final = 5.0
"""How long the side that opened a stream waits for the handler to confirm that it is closed."""

type ReadFrame = Callable[[], Awaitable[TransferFrame | None]]
type WriteFrame = Callable[[TransferFrame], Awaitable[None]]
type _Executor = Callable[[Callable[[], Any]], Awaitable[Any]]


class FramedStream:
    """One side of a transfer stream. Frames move only while `run` is running."""

    def __init__(self, peer: str) -> None:
        """`peer` names the other side in errors, as in "node w1"."""
        self._peer = peer
        self._incoming: deque[bytes] = deque()
        self._outgoing: deque[TransferFrame] = deque()
        self._changed = asyncio.Event()
        self._closed = False
        self._peer_ended = False
        self._peer_closed = False
        self._disconnected = False
        self._error: SwarmPyError | None = None

    async def send(self, data: bytes) -> None:
        assert len(data) <= MAX_FRAME_BYTES, f"a frame has {len(data)} bytes"
        await self._until(lambda: len(self._outgoing) < QUEUED_FRAMES or self.is_peer_gone())
        if self.is_peer_gone():
            raise self._error or Unavailable(f"{self._peer} closed the transfer")
        self._put(TransferFrame(data=bytes(data)))

    async def receive(self) -> bytes | None:
        await self._until(lambda: bool(self._incoming) or self._peer_ended or self.is_peer_gone())
        if self._incoming:
            self._changed.set()
            return self._incoming.popleft()
        if self._error is not None:
            raise self._error
        return None

    async def end(self) -> None:
        self._put(TransferFrame(end=True))

    async def close(self, error: SwarmPyError | None = None) -> None:
        """Report the outcome, discard further frames, and wait until `run` has finished."""
        if not self._closed:
            self._closed = True
            self._incoming.clear()
            self._put(TransferFrame(close=TransferClose(error=_detail_of(error))))
        await self._until(lambda: self._disconnected)

    def is_peer_gone(self) -> bool:
        """Return whether the peer has closed or lost the stream."""
        return self._peer_closed or self._disconnected

    async def wait_for_peer(self) -> SwarmPyError | None:
        """Wait until the peer has closed or lost the stream, and return its error."""
        await self._until(self.is_peer_gone)
        return self._error

    def interrupt(self, error: SwarmPyError | None = None) -> None:
        """Mark the connection as lost. It is no error if the peer has closed the stream."""
        if not self.is_peer_gone():
            self._error = error or Unavailable(f"the connection to {self._peer} was lost")
        self._disconnected = True
        self._changed.set()

    async def run(self, read: ReadFrame, write: WriteFrame) -> None:
        """Move frames until both sides have closed the stream or the connection fails."""
        try:
            async with TaskGroup() as group:
                interruption = group.create_task(self._fail_when_interrupted())
                writing = group.create_task(self._write_frames(write))
                await asyncio.wait([group.create_task(self._read_frames(read)), writing])
                interruption.cancel()
        except* SwarmPyError as errors:
            first = errors.exceptions[0]
            assert isinstance(first, SwarmPyError)
            self.interrupt(first)
        except* OSError, EOFError:
            pass  # reported as a lost connection
        finally:
            self.interrupt()

    async def _fail_when_interrupted(self) -> None:
        await self._until(lambda: self._disconnected)
        raise EOFError

    async def _read_frames(self, read: ReadFrame) -> None:
        while not self._peer_closed:
            await self._until(lambda: len(self._incoming) < QUEUED_FRAMES)
            frame = await read()
            if frame is None:
                raise EOFError
            if frame.HasField("close"):
                self._peer_closed = True
                self._error = _error_of(frame.close)
            elif frame.end:
                self._peer_ended = True
            elif not self._closed:
                self._incoming.append(frame.data)
            self._changed.set()

    async def _write_frames(self, write: WriteFrame) -> None:
        while True:
            await self._until(lambda: bool(self._outgoing))
            frame = self._outgoing.popleft()
            self._changed.set()
            await write(frame)
            if frame.HasField("close"):
                return

    def _put(self, frame: TransferFrame) -> None:
        self._outgoing.append(frame)
        self._changed.set()

    async def _until(self, condition: Callable[[], bool]) -> None:
        while not condition():
            self._changed.clear()
            await self._changed.wait()


@asynccontextmanager
async def closing_after(stream: FramedStream) -> AsyncIterator[FramedStream]:
    """Close a stream that this side opened, with the outcome of the block."""
    try:
        yield stream
    except SwarmPyError as error:
        await _close_in_time(stream, error)
        raise
    await _close_in_time(stream, None)


async def _close_in_time(stream: FramedStream, error: SwarmPyError | None) -> None:
    with suppress(TimeoutError):
        async with asyncio.timeout(CLOSE_TIMEOUT_S):
            await stream.close(error)


@asynccontextmanager
async def in_background(coroutine: Coroutine[Any, Any, None]) -> AsyncIterator[None]:
    """Run a coroutine during the block. Unlike a TaskGroup, do not wrap the block's error."""
    task = asyncio.create_task(coroutine)  # noqa: TID251  ended below
    try:
        yield
    finally:
        await cancel_and_wait([task])
        if not task.cancelled():
            task.result()


async def send_file(stream: TransferStream, file: IO[bytes], executor: _Executor) -> None:
    """Send a whole file, and then an empty frame."""
    file.seek(0)
    while data := await executor(partial(file.read, MAX_FRAME_BYTES)):
        await stream.send(data)
    await stream.send(b"")


async def receive_file(stream: TransferStream, file: IO[bytes], executor: _Executor) -> None:
    """Receive what `send_file` sends. Raises the peer's error, or Unavailable."""
    while data := await stream.receive():
        await executor(partial(file.write, data))
    if data is None:
        raise Unavailable("the transfer ended before it was complete")


def _detail_of(error: SwarmPyError | None) -> ErrorDetail | None:
    if error is None:
        return None
    message = error.message.encode(errors="backslashreplace").decode()  # it may quote a file name
    return ErrorDetail(
        error=wire_name(type(error)), message=message, remedy=error.remedy, fields=error.fields
    )


def _error_of(close: TransferClose) -> SwarmPyError | None:
    if not close.HasField("error"):
        return None
    detail = close.error
    kind = error_classes().get(detail.error, SwarmPyError)
    return kind(detail.message, remedy=detail.remedy, fields=detail.fields)
