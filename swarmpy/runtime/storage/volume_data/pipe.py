"""Runs blocking file work in a thread, and lets it read and write a transfer stream as bytes."""

import asyncio
import concurrent.futures
import threading
from collections.abc import Callable, Coroutine
from typing import Any

from swarmpy.interfaces.transfer import MAX_FRAME_BYTES, TransferStream


class Aborted(BaseException):
    """Raised in the thread after its caller was cancelled."""


class Pipe:
    """The blocking view of a stream. One frame is sent while the next one is being filled."""

    def __init__(self, stream: TransferStream) -> None:
        self._stream = stream
        self._loop = asyncio.get_running_loop()
        self._lock = threading.Lock()
        self._is_aborted = False
        self._sending: concurrent.futures.Future[None] | None = None
        self._receiving: concurrent.futures.Future[bytes | None] | None = None
        self._output: list[bytes] = []
        self._output_bytes = 0
        self._input = memoryview(b"")
        self._position = 0
        self._has_ended = False

    def write(self, data: bytes) -> None:
        if self._output_bytes + len(data) > MAX_FRAME_BYTES:
            self.flush()
            while len(data) > MAX_FRAME_BYTES:
                self._send(data[:MAX_FRAME_BYTES])
                data = data[MAX_FRAME_BYTES:]
        self._output.append(data)
        self._output_bytes += len(data)

    def flush(self) -> None:
        """Start sending what was written."""
        if self._output_bytes:
            self._send(b"".join(self._output))
        self._output, self._output_bytes = [], 0

    def drain(self) -> None:
        """Send what was written, and wait until the stream has taken it."""
        self.flush()
        if self._sending is not None:
            self._result(self._sending)

    def read(self, length: int) -> bytes | memoryview:
        """Return exactly `length` bytes. Raises EOFError if the stream ends before."""
        end = self._position + length
        if end <= len(self._input):
            data = self._input[self._position : end]
            self._position = end
            return data
        parts = []
        while length:
            part = self.read_some(length)
            if not part:
                raise EOFError
            parts.append(part)
            length -= len(part)
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def read_some(self, limit: int) -> memoryview:
        """Return up to `limit` bytes, or none if the stream has ended."""
        while self._position == len(self._input) and not self._has_ended:
            with self._lock:
                self._receiving = self._submit(self._stream.receive)
            frame = self._result(self._receiving)
            self._input, self._position = memoryview(frame or b""), 0
            self._has_ended = frame is None
        data = self._input[self._position : self._position + limit]
        self._position += len(data)
        return data

    def check(self) -> None:
        """Raise Aborted if the caller was cancelled. For long work without stream access."""
        if self._is_aborted:
            raise Aborted

    def abort(self) -> None:
        with self._lock:
            self._is_aborted = True
            for future in (self._sending, self._receiving):
                if future is not None:
                    future.cancel()

    def _send(self, frame: bytes) -> None:
        if self._sending is not None:
            self._result(self._sending)
        with self._lock:
            self._sending = self._submit(lambda: self._stream.send(frame))

    def _submit[T](
        self, call: Callable[[], Coroutine[Any, Any, T]]
    ) -> concurrent.futures.Future[T]:
        self.check()
        return asyncio.run_coroutine_threadsafe(call(), self._loop)

    def _result[T](self, future: concurrent.futures.Future[T]) -> T:
        try:
            return future.result()
        except concurrent.futures.CancelledError:
            raise Aborted from None


async def run_with_pipe[T](stream: TransferStream, work: Callable[[Pipe], T]) -> T:
    pipe = Pipe(stream)
    try:
        return await run_blocking(lambda: work(pipe), on_cancel=pipe.abort)
    finally:
        pipe.abort()


async def run_blocking[T](work: Callable[[], T], on_cancel: Callable[[], None] = lambda: None) -> T:
    """Run `work` in a thread of its own, since it can last hours. It has ended on any return."""
    executor = concurrent.futures.ThreadPoolExecutor(1, "volume-data")
    future = asyncio.get_running_loop().run_in_executor(executor, work)
    executor.shutdown(wait=False)
    try:
        await asyncio.wait([future])
    except asyncio.CancelledError:
        on_cancel()
        while not future.done():
            try:
                await asyncio.wait([future])
            except asyncio.CancelledError:
                continue
        future.exception()  # mark it as retrieved
        raise
    return future.result()
