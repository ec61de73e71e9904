"""Moves a large body between sockets with splice(2), without copying it into Python."""

import contextlib
import fcntl
import os
from typing import Final

from swarmpy.ingress.worker.connection import Connection

SPLICE_MIN_BYTES: Final = 256 << 10
"""Below this size, a pipe costs more than it saves."""
PIPE_BYTES: Final = 1 << 20
_FLAGS: Final = 1 | 2
"""SPLICE_F_MOVE and SPLICE_F_NONBLOCK."""
_MORE: Final = 4
"""SPLICE_F_MORE: the next data may share the packet."""


class Splice:
    """Transfers a fixed number of bytes through a pipe."""

    __slots__ = ("_in_pipe", "_left", "_reader", "_sink", "_source", "_writer")

    def __init__(self, source: Connection, sink: Connection, size: int) -> None:
        """Raises OSError if no pipe can be created."""
        self._reader, self._writer = os.pipe2(os.O_NONBLOCK | os.O_CLOEXEC)
        with contextlib.suppress(PermissionError):  # only root can have many large pipes
            fcntl.fcntl(self._writer, fcntl.F_SETPIPE_SZ, PIPE_BYTES)
        self._source = source
        self._sink = sink
        self._left = size
        """Bytes still to be read from the source."""
        self._in_pipe: int = 0

    def pump(self) -> bool:
        """Move as much as possible. Return whether the transfer is complete.

        The source is paused while the sink is full. When the sink drains, the caller resumes the
        source and calls this again. Raises OSError if either connection is closed.
        """
        self._sink.send()
        if self._sink.has_unsent:
            return False  # the head goes first
        while self._left or self._in_pipe:
            try:
                if not self._in_pipe:
                    self._fill()
            except BlockingIOError:
                return False
            try:
                flags = _FLAGS | _MORE if self._left else _FLAGS
                self._in_pipe -= os.splice(self._reader, self._sink.fd, self._in_pipe, flags=flags)
            except BlockingIOError:
                self._source.read(more=False)
                self._sink.wait_writable()
                return False
        return True

    def _fill(self) -> None:
        size = min(self._left, PIPE_BYTES)
        self._in_pipe = os.splice(self._source.fd, self._writer, size, flags=_FLAGS)
        if not self._in_pipe:
            raise ConnectionResetError
        self._left -= self._in_pipe

    def close(self) -> None:
        os.close(self._reader)
        os.close(self._writer)
