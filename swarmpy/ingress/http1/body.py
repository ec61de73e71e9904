"""Finds the end of a streamed body, for each kind of HTTP/1.1 framing.

A chunked body may arrive split at any byte:

    5;name=value CRLF hello CRLF 0 CRLF Trailer: value CRLF CRLF

Every line must end in CRLF and every size must be plain hexadecimal. If one server is lenient and
the next is not, requests can be smuggled.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import Final

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.headers import TOKEN, VALUE

LINE_MAX_BYTES: Final = 4096
TRAILERS_MAX: Final = 32
SIZE_DIGITS_MAX: Final = 15
_HEXADECIMAL: Final = b"0123456789abcdefABCDEF"
_FORBIDDEN_TRAILERS: Final = frozenset(
    {
        b"authorization",
        b"connection",
        b"content-encoding",
        b"content-length",
        b"content-type",
        b"cookie",
        b"host",
        b"set-cookie",
        b"te",
        b"trailer",
        b"transfer-encoding",
        b"upgrade",
    }
)
"""As trailers, these would change decisions already made from the head (RFC 9110, 6.5.1)."""

_SIZE: Final = 0
_DATA: Final = 1
_DATA_END: Final = 2
_TRAILERS: Final = 3


class ChunkedParser:
    """Incremental parser for one chunked body."""

    __slots__ = ("_left", "_line", "_state", "trailers")

    def __init__(self) -> None:
        self._state: int = _SIZE
        self._left: int = 0
        self._line: bytes = b""
        """The incomplete line received so far."""
        self.trailers: list[bytes] = []

    def find_end(self, data: bytes, start: int, payload: list[bytes] | None = None) -> int:
        """Return the offset in `data` where the body ends, or -1 if it continues.

        Chunk data is appended to `payload`. Raises MalformedMessage.
        """
        offset, size = start, len(data)
        while offset < size:
            if self._state == _DATA:
                count = min(self._left, size - offset)
                if payload is not None:
                    payload.append(data[offset : offset + count])
                offset += count
                self._left -= count
                if not self._left:
                    self._state = _DATA_END
                continue
            end = data.find(b"\n", offset)
            line = self._line + (data[offset:] if end < 0 else data[offset : end + 1])
            if len(line) > LINE_MAX_BYTES:
                raise MalformedMessage("chunk line is too long")
            if end < 0:
                self._line = line
                return -1
            self._line = b""
            offset = end + 1
            if self._process_line(line):
                return offset
        return -1

    def _process_line(self, line: bytes) -> bool:
        """Process a complete line. Return whether it ends the body."""
        text = line[:-2]
        if line[-2:] != b"\r\n" or text.translate(None, VALUE):
            raise MalformedMessage(
                "chunk line does not end in CRLF or contains a control character"
            )
        if self._state == _SIZE:
            self._start_chunk(text)
        elif self._state == _DATA_END:
            if text:
                raise MalformedMessage("chunk is longer than its declared size")
            self._state = _SIZE
        elif text:
            self._add_trailer(text)
        else:
            return True
        return False

    def _start_chunk(self, text: bytes) -> None:
        digits = text.partition(b";")[0]
        if not digits or digits.translate(None, _HEXADECIMAL) or len(digits) > SIZE_DIGITS_MAX:
            raise MalformedMessage("chunk size is not a hexadecimal number")
        self._left = int(digits, 16)
        self._state = _DATA if self._left else _TRAILERS

    def _add_trailer(self, line: bytes) -> None:
        name, colon, _ = line.partition(b":")
        if (
            not colon
            or not name
            or name.translate(None, TOKEN)
            or name.lower() in _FORBIDDEN_TRAILERS
        ):
            raise MalformedMessage("invalid or forbidden trailer")
        if len(self.trailers) >= TRAILERS_MAX:
            raise MalformedMessage(f"more than {TRAILERS_MAX} trailers")
        self.trailers.append(line)


def chunk(data: bytes) -> bytes:
    """Encode data as one chunk. Empty data yields nothing: an empty chunk would end the body."""
    return b"%x\r\n%b\r\n" % (len(data), data) if data else b""


def last_chunk(trailers: Iterable[bytes] = ()) -> bytes:
    """Return the last chunk of a body, followed by its trailers."""
    return b"0\r\n" + b"".join(line + b"\r\n" for line in trailers) + b"\r\n"


UNTIL_CLOSED: Final = -1
CHUNKED: Final = -2


class BodyFraming:
    """Tracks the end of one request or response body."""

    __slots__ = ("chunks", "left")

    def __init__(self, length: int) -> None:
        """`length` is a number of bytes, UNTIL_CLOSED or CHUNKED."""
        self.left = length
        self.chunks = ChunkedParser() if length == CHUNKED else None

    def find_end(self, data: bytes, start: int = 0) -> int:
        """Scan from `start`. Return the body's end offset, or -1. Raises MalformedMessage."""
        if self.chunks is not None:
            return self.chunks.find_end(data, start)
        if self.left == UNTIL_CLOSED:
            return -1
        end = start + self.left
        if end <= len(data):
            return end
        self.left = end - len(data)
        return -1
