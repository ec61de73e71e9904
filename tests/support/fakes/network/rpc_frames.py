"""The frames and flow control of in-memory RPCs, modelled on the gRPC call lifecycle."""

import asyncio
from collections import deque
from collections.abc import Callable, Iterable
from dataclasses import dataclass
from typing import Any

import grpc

from swarmpy.rpc.peer import Peer

type Metadata = tuple[tuple[str, str | bytes], ...]

END_OF_STREAM: Any = grpc.aio.EOF  # type: ignore[attr-defined]  # missing from the type stubs
"""Returned by `read` after the last message."""

WINDOW = 64
"""Maximum number of unread messages before a writer blocks, as in HTTP/2 flow control."""


@dataclass(frozen=True, slots=True)
class Begin:
    """The first frame of a call: its method, metadata, caller identity and timeout."""

    method: str
    metadata: Metadata
    caller: Peer
    timeout_s: float | None


@dataclass(frozen=True, slots=True)
class Message:
    data: bytes
    read: Callable[[], None]
    """Called when the receiver has read the message, to release the sender's window."""


@dataclass(frozen=True, slots=True)
class NoMoreRequests:
    """The client has half-closed the stream."""


@dataclass(frozen=True, slots=True)
class InitialMetadata:
    metadata: Metadata


@dataclass(frozen=True, slots=True)
class Status:
    """The final status of a call, and the server's last frame."""

    code: grpc.StatusCode
    details: str = ""
    trailing_metadata: Metadata = ()

    def error(self) -> grpc.aio.AioRpcError:
        return grpc.aio.AioRpcError(
            self.code,
            grpc.aio.Metadata(),
            grpc.aio.Metadata(*self.trailing_metadata),
            self.details,
            None,
        )


type Frame = Begin | Message | NoMoreRequests | InitialMetadata | Status


class Inbox:
    """A queue of received, unread messages, followed by the end of the stream."""

    def __init__(self) -> None:
        self._messages: deque[Message] = deque()
        self._ended = False
        self._wake = asyncio.Event()

    def put(self, message: Message) -> None:
        self._messages.append(message)
        self._wake.set()

    def end(self, *, forget: bool = False) -> None:
        """Mark the end of the stream. With `forget`, also discard unread messages."""
        self._ended = True
        if forget:
            self._messages.clear()
        self._wake.set()

    async def get(self) -> bytes | None:
        """Return the next message; None after the last."""
        while not self._messages:
            if self._ended:
                return None
            self._wake.clear()
            await self._wake.wait()
        message = self._messages.popleft()
        message.read()
        return message.data


class Outbox:
    """Sends messages, with at most WINDOW of them unread."""

    def __init__(self, send: Callable[[Frame], bool]) -> None:
        self._send = send
        self._window = asyncio.Semaphore(WINDOW)

    async def put(self, data: bytes) -> bool:
        """Send a message. Return False if the connection is closed."""
        await self._window.acquire()
        return self._send(Message(data, self._window.release))


def pairs(metadata: Iterable[tuple[str, str | bytes]] | None) -> Metadata:
    return tuple((key, value) for key, value in metadata or ())
