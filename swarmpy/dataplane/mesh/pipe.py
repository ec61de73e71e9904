"""Zero-copy transfer between two sockets, for fast streams. Source: splice(2)."""

import contextlib
import fcntl
import os
import socket
from typing import Final

PIPE_BYTES: Final = 512 * 1024
"""Maximum bytes per transfer, and so the most that a stalled stream holds in memory."""


class Pipe:
    """A pipe that is empty between calls, so all connections of a thread can share it."""

    def __init__(self) -> None:
        self._reader, self._writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        with contextlib.suppress(PermissionError):  # a smaller pipe still works
            fcntl.fcntl(self._writer, fcntl.F_SETPIPE_SZ, PIPE_BYTES)

    def move(self, source: socket.socket, sink: socket.socket) -> bytes:
        """Splice available bytes, and return those that `sink` did not accept. Raises OSError."""
        left = 0
        try:
            left = os.splice(source.fileno(), self._writer, PIPE_BYTES)
            left -= os.splice(self._reader, sink.fileno(), left)
        except BlockingIOError:
            pass
        finally:
            rest = os.read(self._reader, left) if left else b""
        return rest

    def close(self) -> None:
        os.close(self._reader)
        os.close(self._writer)
