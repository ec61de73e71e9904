"""A netlink socket that batches messages and returns raw replies. Source: netlink(7)."""

import contextlib
import errno
import itertools
import os
import socket
import struct
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from typing import Final

ROUTE: Final = 0
NETFILTER: Final = 12

F_REQUEST: Final = 0x001
F_ACK: Final = 0x004
F_DUMP: Final = 0x300
F_REPLACE: Final = 0x100
F_EXCLUSIVE: Final = 0x200
F_CREATE: Final = 0x400
NESTED: Final = 0x8000

_HEADER: Final = struct.Struct("=IHHII")
_ATTRIBUTE: Final = struct.Struct("=HH")
_ERROR: Final = 2
_DONE: Final = 3
_SOL_NETLINK, _NO_ENOBUFS, _GET_STRICT_CHECK = 270, 5, 12
_SO_RCVBUFFORCE: Final = 33
_F_DUMP_INTERRUPTED: Final = 0x10
_DUMP_ATTEMPTS: Final = 10
_RECEIVE_BYTES: Final = 1 << 18
_BATCH: Final = 128
"""Messages per send. Their acknowledgements must fit in the socket's receive buffer."""


@dataclass(frozen=True, slots=True)
class Message:
    kind: int
    flags: int
    body: bytes


class Netlink:
    """A netlink socket for one protocol family. Every method may raise OSError."""

    def __init__(self, family: int) -> None:
        self._socket = socket.socket(socket.AF_NETLINK, socket.SOCK_RAW, family)
        self._socket.bind((0, 0))
        self._sequence = itertools.count(1)
        self._was_interrupted = False

    def close(self) -> None:
        self._socket.close()

    def filter_dumps(self) -> None:
        """Have the kernel apply the filters in dump requests. Before Linux 4.20 it returns all."""
        with contextlib.suppress(OSError):
            self._socket.setsockopt(_SOL_NETLINK, _GET_STRICT_CHECK, 1)

    def set_receive_buffer(self, size_bytes: int) -> None:
        """Set the buffer for notifications. Those that do not fit are lost without an error."""
        with contextlib.suppress(PermissionError):  # in a user namespace
            self._socket.setsockopt(socket.SOL_SOCKET, _SO_RCVBUFFORCE, size_bytes)
        self._socket.setsockopt(_SOL_NETLINK, _NO_ENOBUFS, 1)

    def send(self, message: Message) -> None:
        """Send a request without waiting for its result."""
        self._send([message], F_REQUEST)

    def notifications(self, limit: int) -> Iterator[tuple[int, bytes]]:
        """Yield the kind and body of the messages that have arrived, in at most `limit` reads."""
        with contextlib.suppress(BlockingIOError):
            for _ in range(limit):
                yield from self._receive(socket.MSG_DONTWAIT)

    def execute(self, messages: Iterable[Message], *, missing_ok: bool = False) -> None:
        """Send requests and wait for their acks. `missing_ok` ignores ENOENT and ESRCH."""
        pending = list(messages)
        for start in range(0, len(pending), _BATCH):
            self._execute_batch(pending[start : start + _BATCH], missing_ok=missing_ok)

    def _execute_batch(self, messages: Sequence[Message], *, missing_ok: bool) -> None:
        self._send(messages, F_REQUEST | F_ACK)
        errors = []
        for _ in messages:
            kind, body = next(self._replies())
            assert kind == _ERROR, "requests other than dumps are acknowledged"
            (code,) = struct.unpack_from("=i", body)
            ignored = {0, -2, -3} if missing_ok else {0}  # ENOENT, ESRCH
            if code not in ignored:
                errors.append(-code)
        if errors:
            raise OSError(errors[0], os.strerror(errors[0]))

    def request(self, message: Message) -> bytes:
        """Send a request and return its single reply."""
        self._send([message], F_REQUEST)
        kind, body = next(self._replies())
        if kind == _ERROR:
            code = -struct.unpack_from("=i", body)[0]
            raise OSError(code, os.strerror(code))
        return body

    def dump(self, message: Message) -> Iterator[bytes]:
        """Send a dump request and yield every reply. The caller must consume them all."""
        self._send([message], F_REQUEST | F_DUMP)
        while True:
            for kind, body in self._receive():
                if kind == _DONE:
                    return
                if kind == _ERROR:
                    code = -struct.unpack_from("=i", body)[0]
                    raise OSError(code, os.strerror(code))
                yield body

    def snapshot(self, message: Message) -> list[bytes]:
        """Like `dump`, but start again if a concurrent change may have hidden an entry."""
        for _ in range(_DUMP_ATTEMPTS):
            self._was_interrupted = False
            replies = list(self.dump(message))
            if not self._was_interrupted:
                return replies
        raise OSError(errno.EAGAIN, "the kernel's state changed during every attempt to read it")

    def _send(self, messages: Iterable[Message], flags: int) -> None:
        self._pending: list[tuple[int, bytes]] = []
        self._socket.send(
            b"".join(
                _HEADER.pack(
                    _HEADER.size + len(message.body),
                    message.kind,
                    flags | message.flags,
                    next(self._sequence),
                    0,
                )
                + message.body
                for message in messages
            )
        )

    def _replies(self) -> Iterator[tuple[int, bytes]]:
        while not self._pending:
            self._pending = list(self._receive())
        yield self._pending.pop(0)

    def _receive(self, flags: int = 0) -> Iterator[tuple[int, bytes]]:
        data = self._socket.recv(_RECEIVE_BYTES, flags)
        offset = 0
        while offset + _HEADER.size <= len(data):
            length, kind, flags, _, _ = _HEADER.unpack_from(data, offset)
            if flags & _F_DUMP_INTERRUPTED:
                self._was_interrupted = True
            yield kind, data[offset + _HEADER.size : offset + length]
            offset += _aligned(length)


def attribute(kind: int, value: bytes) -> bytes:
    padding = bytes(_aligned(len(value)) - len(value))
    return _ATTRIBUTE.pack(4 + len(value), kind) + value + padding


def attributes(data: bytes) -> dict[int, bytes]:
    """Return attribute type -> value."""
    found, unpack = {}, _ATTRIBUTE.unpack_from
    offset, last = 0, len(data) - 4
    while offset <= last:  # `iter_attributes` is slower, and a host has many links
        length, kind = unpack(data, offset)
        found[kind & ~NESTED] = data[offset + 4 : offset + length]
        offset += (length + 3) & ~3 or 4
    return found


def iter_attributes(data: bytes) -> Iterator[tuple[int, bytes]]:
    """Yield the type and value of each attribute."""
    offset, last = 0, len(data) - 4
    while offset <= last:
        length, kind = _ATTRIBUTE.unpack_from(data, offset)
        yield kind & ~NESTED, data[offset + 4 : offset + length]
        offset += _aligned(length) or 4


def _aligned(length: int) -> int:
    return (length + 3) & ~3
