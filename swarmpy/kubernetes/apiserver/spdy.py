"""The subset of SPDY/3.1 that `kubectl port-forward` uses: multiplexed streams with headers.

Sources: https://www.chromium.org/spdy/spdy-protocol/spdy-protocol-draft3-1/; KEP-4006
"""

import struct
import zlib
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

SYN_STREAM, SYN_REPLY, RST_STREAM = 1, 2, 3
CONTROL, FLAG_FIN = 0x80030000, 1 << 24
_LENGTH_MASK = (1 << 24) - 1
_DICTIONARY_NAMES = (
    "options head post put delete trace accept accept-charset accept-encoding accept-language "
    "accept-ranges age allow authorization cache-control connection content-base content-encoding "
    "content-language content-length content-location content-md5 content-range content-type date "
    "etag expect expires from host if-match if-modified-since if-none-match if-range "
    "if-unmodified-since last-modified location max-forwards pragma proxy-authenticate "
    "proxy-authorization range referer retry-after server te trailer transfer-encoding upgrade "
    "user-agent vary via warning www-authenticate method get status 200_OK version HTTP/1.1 url "
    "public set-cookie keep-alive origin"
)
_DICTIONARY_TAIL = (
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
    b"".join(_with_length(name.replace("_", " ")) for name in _DICTIONARY_NAMES.split())
    + _DICTIONARY_TAIL.encode()
)
"""The preset zlib dictionary for header compression."""


@dataclass(frozen=True, slots=True)
class Frame:
    stream: int
    data: bytes = b""
    headers: Mapping[str, str] = field(default_factory=dict)
    """Set only on the frame that opens a stream."""
    fin: bool = False
    """The sender has closed its side of the stream."""


class Spdy:
    """The server side of a SPDY connection."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._inflate = zlib.decompressobj(zdict=DICTIONARY)
        self._deflate = zlib.compressobj(zdict=DICTIONARY)

    def read(self, data: bytes) -> Iterator[Frame]:
        """Yield the complete frames received. Raises zlib.error or struct.error on invalid data."""
        self._buffer += data
        while len(self._buffer) >= 8:
            word, length = struct.unpack_from(">II", self._buffer)
            end = 8 + (length & _LENGTH_MASK)
            if len(self._buffer) < end:
                return
            body, fin = bytes(self._buffer[8:end]), bool(length & FLAG_FIN)
            del self._buffer[:end]
            if word < CONTROL:
                yield Frame(word, body, fin=fin)
            elif word - CONTROL == SYN_STREAM:
                yield Frame(_read_uint32(body), headers=self._headers(body[10:]), fin=fin)
            elif word - CONTROL == RST_STREAM:
                yield Frame(_read_uint32(body), fin=True)

    def accept(self, stream: int) -> bytes:
        """Return the SYN_REPLY frame that accepts a stream."""
        no_headers = self._deflate.compress(struct.pack(">I", 0))
        body = struct.pack(">I", stream) + no_headers + self._deflate.flush(zlib.Z_SYNC_FLUSH)
        return struct.pack(">II", CONTROL | SYN_REPLY, len(body)) + body

    @staticmethod
    def write(stream: int, data: bytes, *, fin: bool = False) -> bytes:
        return struct.pack(">II", stream, len(data) | (FLAG_FIN if fin else 0)) + data

    def _headers(self, packed: bytes) -> dict[str, str]:
        block = self._inflate.decompress(packed)
        texts, offset = [], 4
        for _ in range(2 * _read_uint32(block)):
            end = offset + 4 + _read_uint32(block[offset:])
            texts.append(block[offset + 4 : end].decode())
            offset = end
        return {name.lower(): value for name, value in zip(texts[::2], texts[1::2], strict=True)}


def _read_uint32(data: bytes) -> int:
    value: int = struct.unpack_from(">I", data)[0]
    return value
