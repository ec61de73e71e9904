"""Streams for bulk data, such as images and volumes, to and between nodes."""

from collections.abc import Awaitable, Callable
from contextlib import AbstractAsyncContextManager
from typing import Final, Protocol

MAX_FRAME_BYTES: Final = 1 << 20


class TransferStream(Protocol):
    """A duplex stream of frames with backpressure. Every method may be cancelled."""

    async def send(self, data: bytes) -> None:
        """Queue one frame of at most MAX_FRAME_BYTES.

        Raises:
            SwarmPyError: the peer's error, or Unavailable if it has closed or lost the stream.
        """

    async def receive(self) -> bytes | None:
        """Return the next frame, or None once the peer has ended its direction.

        Raises:
            SwarmPyError: the peer's error, or Unavailable if the stream was interrupted.
        """

    async def end(self) -> None:
        """Send no more frames. Receiving continues."""


type TransferHandler = Callable[[TransferStream, str], Awaitable[None]]
"""Serves one stream, given its subject, which the leader has authorized. Returning ends the stream,
and the caller receives a SwarmPyError that the handler raises. The handler is cancelled when the
node's session with the leader ends.
"""


class Transfers(Protocol):
    """A node's transfer streams."""

    def serve(self, kind: str, handler: TransferHandler) -> None:
        """Register the handler for one kind of stream."""

    def open(
        self, node_id: str, kind: str, subject: str
    ) -> AbstractAsyncContextManager[TransferStream]:
        """Open a stream to another node.

        Leaving the block closes the stream without reporting how the handler ended. To know that
        it succeeded, receive until None.

        Raises:
            PermissionDenied: the leader has not assigned this transfer to the node.
            WrongState: the other node runs a version without this kind of stream.
            Unavailable: one of the nodes is not connected to the leader.
        """
