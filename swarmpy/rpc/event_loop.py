"""An event loop that keeps up with grpc.aio when it is busy.

gRPC's polling thread writes one byte to a socket for each completed operation, and its handler in
the loop reads only one byte per call. A burst of about 280 operations fills the socket and blocks
the thread, so no message arrives for about 200 iterations of the loop. A busy leader would then
miss the heartbeats of all nodes, and replace their tasks.

Source: src/python/grpcio/grpc/_cython/_cygrpc/aio/completion_queue.pyx.pxi in grpc/grpc
"""

import asyncio
import socket
from collections.abc import Callable
from contextlib import suppress
from typing import Any

GRPC_HANDLER = "PollerCompletionQueue._handle_events"
MAX_WAKEUPS = 4096


class GrpcEventLoop(asyncio.SelectorEventLoop):
    """Empties gRPC's wake-up socket each time that gRPC handles its events."""

    def add_reader[*Ts](self, fd: Any, callback: Callable[[*Ts], Any], *args: *Ts) -> None:
        name = getattr(getattr(callback, "func", None), "__qualname__", "")
        if name == GRPC_HANDLER and isinstance(fd, socket.socket):
            super().add_reader(fd, _handle_all, fd, callback, *args)
        else:
            super().add_reader(fd, callback, *args)


def _handle_all[*Ts](wakeups: socket.socket, handler: Callable[[*Ts], Any], *args: *Ts) -> None:
    """Leave one byte for the handler to read. It then takes every queued event."""
    with suppress(BlockingIOError):  # the loop of another thread was faster
        if surplus := len(wakeups.recv(MAX_WAKEUPS, socket.MSG_PEEK)[1:]):
            wakeups.recv(surplus)
    handler(*args)
