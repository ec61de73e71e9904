"""Wraps a bidirectional gRPC stream and translates its errors to SwarmPyError."""

import asyncio
from typing import Any

import grpc

from swarmpy.errors import Unavailable
from swarmpy.rpc.grpc_errors import convert_grpc_errors


class Stream[Sent, Received]:
    """The client side of a call. It allows many senders but only one reader.

    Cancelling the reader cancels the call. A closed channel keeps its connection while one of its
    call objects exists, so a cancelled stream drops its call.
    """

    def __init__(self, call: grpc.aio.StreamStreamCall[Sent, Received]) -> None:
        self._call: grpc.aio.StreamStreamCall[Sent, Received] | None = call
        self._writing = asyncio.Lock()

    async def send(self, message: Sent) -> None:
        """Send a message, waiting for flow control. Raises the call's error if it has failed."""
        async with self._writing:
            with convert_grpc_errors():
                try:
                    await self._active().write(message)
                except asyncio.InvalidStateError:
                    await self._active().read()  # the call has ended; reading raises its error

    async def read(self) -> Received | None:
        """Return the next message, or None at the end. Raises the call's error if it has failed."""
        with convert_grpc_errors():
            message: Any = await self._active().read()
        return None if message is grpc.aio.EOF else message  # type: ignore[attr-defined]  # stubs

    async def finish(self) -> None:
        """Close the sending side."""
        with convert_grpc_errors():
            await self._active().done_writing()

    def cancel(self) -> None:
        if self._call is not None:
            self._call.cancel()
            self._call = None

    def _active(self) -> grpc.aio.StreamStreamCall[Sent, Received]:
        if self._call is None:
            raise Unavailable("the call was cancelled")
        return self._call
