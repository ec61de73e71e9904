"""Owner-only Unix sockets in the state directory, and messages with descriptors on them."""

import asyncio
import contextlib
import os
import socket
import struct
from collections import deque
from collections.abc import Iterator
from pathlib import Path
from typing import Any, Final

from swarmpy.traffic.protocol import decode, encode

READ_BYTES: Final = 1 << 16
_LENGTH: Final = struct.Struct(">I")
_CREDENTIALS: Final = struct.Struct("iII")


@contextlib.contextmanager
def short_path(path: Path) -> Iterator[str]:
    """Yield a path of a socket that fits the length limit, whatever its directory."""
    directory = os.open(path.parent, os.O_PATH | os.O_DIRECTORY)
    try:
        yield f"/proc/self/fd/{directory}/{path.name}"
    finally:
        os.close(directory)


def listen(path: Path, kind: int) -> socket.socket:
    """Replace the file at `path` with a listening socket. Raises OSError."""
    with contextlib.ExitStack() as undo, short_path(path) as address:
        listener = undo.enter_context(socket.socket(socket.AF_UNIX, kind | socket.SOCK_NONBLOCK))
        path.unlink(missing_ok=True)
        listener.bind(address)
        path.chmod(0o600)
        listener.listen()
        undo.pop_all()
    return listener


def peer_pid(sock: socket.socket) -> int:
    """Return the process at the other end. Raises PermissionError if it is another user's."""
    credentials = sock.getsockopt(socket.SOL_SOCKET, socket.SO_PEERCRED, _CREDENTIALS.size)
    pid, uid, _ = _CREDENTIALS.unpack(credentials)
    if uid != os.geteuid():
        raise PermissionError(f"process {pid} belongs to user {uid}")
    return int(pid)


async def readable(descriptor: int) -> None:
    loop, event = asyncio.get_running_loop(), asyncio.Event()
    loop.add_reader(descriptor, event.set)
    try:
        await event.wait()
    finally:
        loop.remove_reader(descriptor)


class Channel:
    """Length-prefixed messages on a stream socket. asyncio's streams cannot carry descriptors."""

    def __init__(self, sock: socket.socket) -> None:
        sock.setblocking(False)
        self.descriptors: deque[int] = deque()
        """Received with the messages, in order. The caller closes those that it takes."""
        self._socket = sock
        self._loop = asyncio.get_running_loop()
        self._unsent: deque[tuple[memoryview, list[int]]] = deque()
        self._received = bytearray()

    def send(self, message: object, *descriptors: int) -> None:
        """Queue a message. If the connection has ended, only `receive` reports that."""
        if self._socket.fileno() >= 0:
            data = encode(message)
            frame = memoryview(_LENGTH.pack(len(data)) + data)
            self._unsent.append((frame, list(map(os.dup, descriptors))))
            self._flush()

    def _flush(self) -> None:
        while self._unsent:
            data, descriptors = self._unsent[0]
            try:
                sent = socket.send_fds(self._socket, [data], descriptors)
            except BlockingIOError:
                self._loop.add_writer(self._socket.fileno(), self._flush)
                return
            except OSError:
                self._socket.shutdown(socket.SHUT_RDWR)
                break
            for descriptor in self._unsent.popleft()[1]:
                os.close(descriptor)
            if sent < len(data):
                self._unsent.appendleft((data[sent:], []))
        self._loop.remove_writer(self._socket.fileno())

    async def receive(self) -> Any:
        """Return the next message. Raises OSError at the end, and ValueError if it is invalid."""
        (length,) = _LENGTH.unpack(await self._read(_LENGTH.size))
        return decode(await self._read(length))

    async def _read(self, size: int) -> bytes:
        while len(self._received) < size:
            await readable(self._socket.fileno())
            data, descriptors, _, _ = socket.recv_fds(self._socket, READ_BYTES, 1)
            if not data:
                raise ConnectionError("the connection was closed")
            self._received += data
            self.descriptors += descriptors
        data = bytes(self._received[:size])
        del self._received[:size]
        return data

    def close(self) -> None:
        """Call it once, after `receive` has ended."""
        self._loop.remove_writer(self._socket.fileno())
        self._socket.close()
        for descriptor in (*self.descriptors, *(one for _, some in self._unsent for one in some)):
            os.close(descriptor)
