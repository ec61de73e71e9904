"""The subset of SPDY/3.1 that `kubectl port-forward` uses: multiplexed streams with headers.

Sources: https://www.chromium.org/spdy/spdy-protocol/spdy-protocol-draft3-1/; KEP-4006
"""

from __future__ import annotations

import struct
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

OPEN, REPLY, RESET = 1, 2, 3
CONTROL, ENDS = 0x80030000, 1 << 24
_LENGTHS = (1 << 24) - 1
NAMES = (
    "options head post put delete trace accept accept-charset accept-encoding accept-language "
    "accept-ranges age allow authorization cache-control connection content-base content-encoding "
    "content-language content-length content-location content-md5 content-range content-type date "
    "etag expect expires from host if-match if-modified-since if-none-match if-range "
    "if-unmodified-since last-modified location max-forwards pragma proxy-authenticate "
    "proxy-authorization range referer retry-after server te trailer transfer-encoding upgrade "
    "user-agent vary via warning www-authenticate method get status 200_OK version HTTP/1.1 url "
    "public set-cookie keep-alive origin"
)
REST = (
    "100101201202205206300302303304305306307402405406407408409410411412413414415416417502504505"
    "203 Non-Authoritative Information204 No Content301 Moved Permanently400 Bad Request"
    "401 Unauthorized403 Forbidden404 Not Found500 Internal Server Error501 Not Implemented"
    "503 Service UnavailableJan Feb Mar Apr May Jun Jul Aug Sept Oct Nov Dec 00:00:00 "
    "Mon, Tue, Wed, Thu, Fri, Sat, Sun, GMTchunked,text/html,image/png,image/jpg,image/gif,"
    "application/xml,application/xhtml+xml,text/plain,text/javascript,publicprivatemax-age="
    "gzip,deflate,sdchcharset=utf-8charset=iso-8859-1,utf-,*,enq=0."
)


def _with_length(text: str) -> bytes:
    return struct.pack(">I", len(text)) + text.encode()


DICTIONARY = (
    b"".join(_with_length(name.replace("_", " ")) for name in NAMES.split()) + REST.encode()
)
"""The preset zlib dictionary for header compression."""


@dataclass(frozen=True, slots=True)
class Frame:
    stream: int
    data: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)
    """Set only on the frame that opens a stream."""
    ends: bool = False
    """The sender has closed its side of the stream."""


class Spdy:
    """The server side of a SPDY connection."""

    def __init__(self) -> None:
        self._unread = bytearray()
        self._inflate = zlib.decompressobj(zdict=DICTIONARY)
        self._deflate = zlib.compressobj(zdict=DICTIONARY)

    def read(self, data: bytes) -> Iterator[Frame]:
        """Yield the complete frames received. Raises zlib.error or struct.error on invalid data."""
        self._unread += data
        while len(self._unread) >= 8:
            word, length = struct.unpack_from(">II", self._unread)
            end = 8 + (length & _LENGTHS)
            if len(self._unread) < end:
                return
            body, ends = bytes(self._unread[8:end]), bool(length & ENDS)
            del self._unread[:end]
            if word < CONTROL:
                yield Frame(word, body, ends=ends)
            elif word - CONTROL == OPEN:
                yield Frame(_number(body), headers=self._headers(body[10:]), ends=ends)
            elif word - CONTROL == RESET:
                yield Frame(_number(body), ends=True)

    def accept(self, stream: int) -> bytes:
        """Return the SYN_REPLY frame that accepts a stream."""
        none = self._deflate.compress(struct.pack(">I", 0))
        body = struct.pack(">I", stream) + none + self._deflate.flush(zlib.Z_SYNC_FLUSH)
        return struct.pack(">II", CONTROL | REPLY, len(body)) + body

    @staticmethod
    def write(stream: int, data: bytes, *, ends: bool = False) -> bytes:
        return struct.pack(">II", stream, len(data) | (ENDS if ends else 0)) + data

    def _headers(self, packed: bytes) -> dict[str, str]:
        block = self._inflate.decompress(packed)
        texts, at = [], 4
        for _ in range(2 * _number(block)):
            end = at + 4 + _number(block[at:])
            texts.append(block[at + 4 : end].decode())
            at = end
        return {name.lower(): value for name, value in zip(texts[::2], texts[1::2], strict=True)}


def _number(data: bytes) -> int:
    found: int = struct.unpack_from(">I", data)[0]
    return found
