"""Wraps a bidirectional gRPC stream and translates its errors to SwarmPyError."""

from __future__ import annotations

import asyncio
from typing import Any, Generic, TypeVar

import grpc

from swarmpy.errors import SwarmPyError, Unavailable
from swarmpy.rpc.grpc_errors import error_of

Sent = TypeVar("Sent")
Received = TypeVar("Received")


class Stream(Generic[Sent, Received]):
    """The client side of a call. It allows many senders but only one reader.

    Cancelling the reader cancels the call. A closed channel keeps its connection while one of its
    call objects exists, so neither a cancelled stream nor its errors refer to the call.
    """

    def __init__(self, call: grpc.aio.StreamStreamCall[Sent, Received]) -> None:
        self._call: grpc.aio.StreamStreamCall[Sent, Received] | None = call
        self._writing = asyncio.Lock()

    async def send(self, message: Sent) -> None:
        """Send a message, waiting for flow control. Raises the call's error if it has failed."""
        async with self._writing:
            try:
                try:
                    await self._active().write(message)
                except asyncio.InvalidStateError:
                    await self._active().read()  # the call has ended; reading raises its error
            except grpc.RpcError as error:
                raise _detached(error) from error

    async def read(self) -> Received | None:
        """Return the next message, or None at the end. Raises the call's error if it has failed."""
        try:
            message: Any = await self._active().read()
        except grpc.RpcError as error:
            raise _detached(error) from error
        return None if message is grpc.aio.EOF else message  # type: ignore[attr-defined]  # stubs

    async def finish(self) -> None:
        """Close the sending side."""
        try:
            await self._active().done_writing()
        except grpc.RpcError as error:
            raise _detached(error) from error

    def cancel(self) -> None:
        if self._call is not None:
            self._call.cancel()
            self._call = None

    def _active(self) -> grpc.aio.StreamStreamCall[Sent, Received]:
        if self._call is None:
            raise Unavailable("the call was cancelled")
        return self._call


def _detached(error: grpc.RpcError) -> SwarmPyError:
    """Convert the error, and drop the frames of gRPC from it, which refer to the call."""
    error.__traceback__ = error.__context__ = error.__cause__ = None
    return error_of(error)
