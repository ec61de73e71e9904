"""The client side of an in-memory RPC, compatible with grpc.aio's call objects."""

import asyncio
from collections.abc import AsyncIterable, AsyncIterator, Awaitable, Callable, Generator, Iterable
from dataclasses import dataclass
from typing import Any

import grpc

from swarmpy.concurrency.task_group import shielded
from tests.support.fakes.network.connection import Socket
from tests.support.fakes.network.memory_network import ConnectFailed
from tests.support.fakes.network.rpc_frames import (
    END_OF_STREAM,
    Begin,
    Frame,
    Inbox,
    InitialMetadata,
    Message,
    Metadata,
    NoMoreRequests,
    Outbox,
    Status,
)

CANCELLED = Status(grpc.StatusCode.CANCELLED, "Locally cancelled by application!")
EXPIRED = Status(grpc.StatusCode.DEADLINE_EXCEEDED, "Deadline Exceeded")


@dataclass(frozen=True, slots=True)
class Method:
    """A method's serializers and streaming type."""

    serialize: Callable[[Any], bytes]
    deserialize: Callable[[bytes], Any]
    streams_requests: bool
    streams_responses: bool


class Call:
    """One RPC. Like a grpc.aio call, it can be awaited, iterated, or read and written, depending on
    the method's streaming type.
    """

    def __init__(
        self, method: Method, begin: Begin, connect: Callable[[], Awaitable[Socket]]
    ) -> None:
        self._method = method
        self._begin = begin
        self._connect = connect
        self._loop = asyncio.get_running_loop()
        self._status: asyncio.Future[Status] = self._loop.create_future()
        self._connected = asyncio.Event()
        self._socket: Socket | None = None
        self._inbox = Inbox()
        self._outbox = Outbox(self._send)
        self._initial_metadata: Metadata = ()
        self._writes_done = False
        self._style = ""
        self._done_callbacks: list[Callable[[Any], None]] = []
        self._deadline_s: float | None = None
        if begin.timeout_s is not None:
            self._deadline_s = self._loop.time() + begin.timeout_s
            self._deadline_timer = self._loop.call_later(
                begin.timeout_s, self._finish_locally, EXPIRED
            )
        self._tasks = [self._loop.create_task(self._open())]

    def feed(self, requests: Any) -> None:
        """Send one request, or all requests from an iterator, and then half-close the stream."""
        if self._method.streams_requests:
            feeding = self._write_all(requests)
        else:
            feeding = self._write_one(requests)
        self._tasks.append(self._loop.create_task(feeding))

    # --- grpc.aio call interface

    def done(self) -> bool:
        return self._status.done()

    def cancelled(self) -> bool:
        return self._status.done() and self._status.result().code is grpc.StatusCode.CANCELLED

    def cancel(self) -> bool:
        """Cancel the call and notify the server. Return False if it had already finished."""
        return self._finish_locally(CANCELLED)

    def time_remaining(self) -> float | None:
        return None if self._deadline_s is None else max(0.0, self._deadline_s - self._loop.time())

    def add_done_callback(self, callback: Callable[[Any], None]) -> None:
        if self.done():
            callback(self)
        else:
            self._done_callbacks.append(callback)

    async def code(self) -> grpc.StatusCode:
        return (await shielded(self._status)).code

    async def details(self) -> str:
        return (await shielded(self._status)).details

    async def trailing_metadata(self) -> grpc.aio.Metadata:
        return grpc.aio.Metadata(*(await shielded(self._status)).trailing_metadata)

    async def initial_metadata(self) -> grpc.aio.Metadata:
        return grpc.aio.Metadata(*self._initial_metadata)

    async def wait_for_connection(self) -> None:
        """Wait until the call is connected. Raises AioRpcError if the connection fails."""
        await self._connected.wait()
        if self._socket is None:
            self._raise_unless_ok()

    def __await__(self) -> Generator[Any, None, Any]:
        return self._response().__await__()

    def __aiter__(self) -> AsyncIterator[Any]:
        self._set_read_style("iterated")
        return self._responses()

    async def read(self) -> Any:
        """Return the next response, or grpc.aio.EOF. Raises AioRpcError."""
        self._set_read_style("read")
        return await self._next()

    async def write(self, request: Any) -> None:
        """Send a request. Raises AioRpcError, or InvalidStateError if the call has finished."""
        if self.done() or self._writes_done:
            raise asyncio.InvalidStateError("RPC already finished.")
        await self._or_cancel(self._write(request))
        if self.done():
            self._raise_unless_ok()

    async def done_writing(self) -> None:
        self._writes_done = True
        await self._connected.wait()
        self._send(NoMoreRequests())

    # --- internals

    def _set_read_style(self, style: str) -> None:
        """Reject mixing iteration and `read` on one call, as grpc.aio does."""
        if self._style not in {"", style}:
            raise grpc.aio.UsageError("The iterator and read/write APIs may not be mixed.")
        self._style = style

    async def _open(self) -> None:
        try:
            self._socket = await self._connect()
        except ConnectFailed as error:
            self._finish(Status(grpc.StatusCode.UNAVAILABLE, str(error)))
            return
        self._socket.on_message = self._receive
        self._socket.on_close = self._on_disconnect
        self._socket.send(self._begin)
        self._connected.set()

    def _receive(self, frame: Frame) -> None:
        match frame:
            case Message():
                self._inbox.put(frame)
            case InitialMetadata(metadata):
                self._initial_metadata = metadata
            case Status():
                self._finish(frame)
            case _:
                raise AssertionError(f"unexpected frame from the server: {frame}")

    def _on_disconnect(self) -> None:
        self._finish(Status(grpc.StatusCode.UNAVAILABLE, "the connection to the server broke"))

    def _finish_locally(self, status: Status) -> bool:
        """Finish the call locally and discard unread responses."""
        self._inbox.end(forget=not self.done())
        return self._finish(status)

    def _finish(self, status: Status) -> bool:
        if self.done():
            return False
        self._status.set_result(status)
        self._inbox.end()
        self._connected.set()
        if self._deadline_s is not None:
            self._deadline_timer.cancel()
        if self._socket is not None:
            self._socket.close()
        current = asyncio.current_task()
        for task in self._tasks:
            if task is not current:
                task.cancel()
        for callback in self._done_callbacks:
            callback(self)
        return True

    def _send(self, frame: Frame) -> bool:
        return self._socket is not None and self._socket.send(frame)

    async def _responses(self) -> AsyncIterator[Any]:
        while (response := await self._next()) is not END_OF_STREAM:
            yield response

    async def _next(self) -> Any:
        data = await self._or_cancel(self._inbox.get())
        if data is not None:
            return self._method.deserialize(data)
        self._raise_unless_ok()
        return END_OF_STREAM

    async def _write(self, request: Any) -> None:
        await self._connected.wait()
        if not self.done():
            await self._outbox.put(self._method.serialize(request))

    async def _write_one(self, request: Any) -> None:
        await self._write(request)
        await self.done_writing()

    async def _write_all(self, requests: AsyncIterable[Any] | Iterable[Any]) -> None:
        if isinstance(requests, AsyncIterable):
            async for request in requests:
                await self._write(request)
        else:
            for request in requests:
                await self._write(request)
        await self.done_writing()

    async def _response(self) -> Any:
        """Return the response of a unary-response method."""
        data = await self._or_cancel(self._inbox.get())
        await self._or_cancel(shielded(self._status))
        self._raise_unless_ok()
        assert data is not None, f"{self._begin.method} succeeded without a response"
        return self._method.deserialize(data)

    async def _or_cancel(self, waiting: Awaitable[Any]) -> Any:
        """Await `waiting`, and cancel the call if the awaiting task is cancelled."""
        try:
            return await waiting
        except asyncio.CancelledError:
            self.cancel()
            raise

    def _raise_unless_ok(self) -> None:
        status = self._status.result()
        if status is CANCELLED:
            raise asyncio.CancelledError
        if status.code is not grpc.StatusCode.OK:
            raise status.error()
