"""Finds the end of a streamed body, for each kind of HTTP/1.1 framing.

A chunked body may arrive split at any byte:

    5;name=value CRLF hello CRLF 0 CRLF Trailer: value CRLF CRLF

Its lines are rewritten, without extensions, so the next server cannot read them differently.
In a request, every line must also end in CRLF: if a proxy in front is lenient in another way,
requests can be smuggled.
"""

import re
from collections.abc import Iterable
from typing import Final

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.headers import is_end_to_end
from swarmpy.ingress.http1.head import unfold

METADATA_MAX_BYTES: Final = 64 << 10
"""The limit for one size line, and for all trailers together."""
_SIZE_LINE: Final = re.compile(rb"0*([0-9A-Fa-f]{1,15})[ \t]*(?:;[^\r]*)?")
_FRAMING_TRAILERS: Final = (b"content-length", b"transfer-encoding")
_FORBIDDEN_TRAILERS: Final = frozenset(
    {b"authorization", b"content-encoding", b"content-type", b"cookie", b"set-cookie", b"trailer"}
)
"""As trailers, these would change decisions already made from the head (RFC 9110, 6.5.1)."""

_SIZE: Final = 0
_DATA: Final = 1
_DATA_END: Final = 2
_TRAILERS: Final = 3
_DONE: Final = 4


class ChunkedParser:
    """Incremental parser for one chunked body."""

    __slots__ = ("_is_request", "_left", "_line", "_state", "_trailer_bytes", "is_tidy", "trailers")

    def __init__(self, *, is_request: bool = False) -> None:
        self._is_request = is_request
        self._state: int = _SIZE
        self._left: int = 0
        self._line: bytes = b""
        """The incomplete line received so far."""
        self._trailer_bytes: int = 0
        self.is_tidy: bool = True
        """False once a line has ended in a bare LF."""
        self.trailers: list[bytes] = []

    def find_end(
        self, data: bytes, start: int, output: list[bytes], *, is_encoded: bool = False
    ) -> int:
        """Return the offset in `data` where the body ends, or -1 if it continues.

        Chunk data is appended to `output`, and with `is_encoded` also the lines around it.
        Raises MalformedMessage.
        """
        offset, size = start, len(data)
        while offset < size:
            if self._state == _DATA:
                count = min(self._left, size - offset)
                output.append(data[offset : offset + count])
                offset += count
                self._left -= count
                if not self._left:
                    self._state = _DATA_END
                continue
            end = data.find(b"\n", offset)
            line = self._line + (data[offset:] if end < 0 else data[offset:end])
            if self._trailer_bytes + len(line) > METADATA_MAX_BYTES:
                raise MalformedMessage("a chunk line or the trailers are too long")
            if end < 0:
                self._line = line
                return -1
            self._line = b""
            offset = end + 1
            encoded = self._process_line(line)
            if is_encoded:
                output.append(encoded)
            if self._state == _DONE:
                return offset
        return -1

    def _process_line(self, line: bytes) -> bytes:
        """Process a complete line, given without its LF. Return what to send in its place."""
        text = line.removesuffix(b"\r")
        if len(text) == len(line):
            if self._is_request:
                raise MalformedMessage("chunk line does not end in CRLF")
            self.is_tidy = False
        if self._state == _SIZE:
            return self._start_chunk(text)
        if self._state == _DATA_END:
            if text:
                raise MalformedMessage("chunk is longer than its declared size")
            self._state = _SIZE
            return b"\r\n"
        if text:
            self._add_trailer(text)
            return b""
        self._state = _DONE
        self.trailers = allowed_trailers(unfold(self.trailers))
        return last_chunk(self.trailers)

    def _start_chunk(self, text: bytes) -> bytes:
        found = _SIZE_LINE.fullmatch(text)
        if found is None:
            raise MalformedMessage("chunk size is not a hexadecimal number")
        self._left = int(found[1], 16)
        self._state = _DATA if self._left else _TRAILERS
        return found[1] + b"\r\n" if self._left else b""

    def _add_trailer(self, line: bytes) -> None:
        if self._is_request and not _is_unambiguous_trailer(line):
            raise MalformedMessage("a trailer could be read as framing, or as another request")
        self._trailer_bytes += len(line) + 1
        self.trailers.append(line)


def _is_unambiguous_trailer(line: bytes) -> bool:
    name, colon, _ = line.lower().partition(b":")
    is_header = bool(colon) or line[:1] in {b" ", b"\t"}
    return is_header and name not in _FRAMING_TRAILERS and b"\r" not in line


def allowed_trailers(lines: Iterable[bytes]) -> list[bytes]:
    """Drop the lines that are invalid, or that must not be trailers."""
    return [
        line
        for line in lines
        if is_end_to_end(line) and line.partition(b":")[0].lower() not in _FORBIDDEN_TRAILERS
    ]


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

    def __init__(self, length: int, *, is_request: bool = False) -> None:
        """`length` is a number of bytes, UNTIL_CLOSED or CHUNKED."""
        self.left = length
        self.chunks = ChunkedParser(is_request=is_request) if length == CHUNKED else None

    def read(self, data: bytes, start: int) -> tuple[bytes, int]:
        """Scan from `start`. Return what to forward, and the body's end offset or -1.

        The bytes before `start` are forwarded too. Raises MalformedMessage.
        """
        if self.chunks is not None:
            output = [data[:start]]
            end = self.chunks.find_end(data, start, output, is_encoded=True)
            return b"".join(output), end
        if self.left == UNTIL_CLOSED:
            return data, -1
        end = start + self.left
        if end <= len(data):
            return data[:end], end
        self.left = end - len(data)
        return data, -1
