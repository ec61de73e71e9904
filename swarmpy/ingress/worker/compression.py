"""Compresses responses with gzip, piece by piece as they arrive, so that nothing is buffered."""

import re
import struct
import zlib
from collections.abc import Iterable
from typing import Final

from swarmpy.core.routes.filter import LocalReply
from swarmpy.core.routes.headers import remove_headers
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.body import CHUNKED, ChunkedParser, chunk, last_chunk
from swarmpy.ingress.http1.response import ResponseHead
from swarmpy.ingress.worker.connection import Connection
from swarmpy.ingress.worker.protocols import Downstream
from swarmpy.pb.http_pb2 import Compression

LEVEL: Final = 4
"""Within a few percent of the default level's size for text, in about half its time."""
MIN_BYTES: Final = 1024
HISTORY_BYTES: Final = 8 << 10
"""How much of the previous pieces the next piece can refer to."""
_GZIP_HEADER: Final = b"\x1f\x8b\x08\0\0\0\0\0\0\xff"
_LAST_BLOCK: Final = b"\x03\0"
_TEXT_TYPE: Final = re.compile(
    rb"text/.*|.*[/+](?:json|xml|yaml)|font/(?:ttf|otf)|image/(?:bmp|x-icon|vnd\.microsoft\.icon)"
    rb"|application/(?:(?:x-)?javascript|x-ndjson|wasm|vnd\.ms-fontobject)"
)
_FIXED: Final = re.compile(
    rb"\r\n(?:content-(?:encoding|range|md5|digest):|(?:repr-)?digest:"
    rb"|cache-control:[^\r]*no-transform"
    rb"|content-type:[ \t]*(?:text/event-stream|application/grpc|multipart/x-mixed-replace))"
)
"""Headers of a response whose bytes must stay as they are."""
_TYPE: Final = re.compile(rb"\r\ncontent-type:[ \t]*([^;\r \t]*)")
_VARIES: Final = re.compile(rb"\r\nvary:[^\r]*(?:accept-encoding|\*)")
_STRONG_ETAG: Final = re.compile(rb'(?i)(\r\netag:)[ \t]*"')
_ACCEPTED: Final = re.compile(rb"(?im)^accept-encoding:([^\r]*)")
_NO_TRANSFORM: Final = re.compile(rb"(?im)^cache-control:[^\r]*no-transform")
_ZERO_WEIGHT: Final = re.compile(rb"[ \t]*q=0(?:\.0*)?[ \t]*")
_REPLACED: Final = frozenset({b"accept-ranges", b"content-length", b"transfer-encoding"})


class CompressionRule:
    """Which responses of a route are worth compressing."""

    __slots__ = ("_excluded", "_included", "min_bytes")

    def __init__(self, spec: Compression) -> None:
        self._included = _media_types(spec.included_types)
        self._excluded = _media_types(spec.excluded_types)
        self.min_bytes: int = spec.min_bytes or MIN_BYTES

    def covers(self, head: bytes) -> bool:
        """Return whether a response with this lowercase head can be compressed."""
        found = _TYPE.search(head)
        if found is None or found[1] in self._excluded or _FIXED.search(head):
            return False
        return (
            found[1] in self._included if self._included else bool(_TEXT_TYPE.fullmatch(found[1]))
        )


def _media_types(types: Iterable[str]) -> frozenset[bytes]:
    return frozenset([one.lower().encode() for one in types])


def accepts_gzip(lines: bytes) -> bool:
    """Return whether a request's headers allow a gzip response (RFC 9110, 12.5.3)."""
    allowed: dict[bytes, bool] = {}
    for entry in b",".join(_ACCEPTED.findall(lines)).lower().split(b","):
        name, _, weight = entry.partition(b";")
        allowed[name.strip(b" \t")] = not _ZERO_WEIGHT.fullmatch(weight)
    return allowed.get(b"gzip", allowed.get(b"*", False)) and not _NO_TRANSFORM.search(lines)


class GzipEncoder:
    """Encodes one body (RFC 1952). Each piece can be decoded as soon as it is received.

    A zlib compressor holds 256 KiB. Every piece gets a new one, so that thousands of slow clients
    hold only their history.
    """

    __slots__ = ("_checksum", "_header", "_history", "_size")

    def __init__(self) -> None:
        self._header: bytes = _GZIP_HEADER
        self._history: bytes = b""
        self._checksum: int = 0
        self._size: int = 0

    def encode(self, data: bytes) -> bytes:
        if not data:
            return b""
        deflate = zlib.compressobj(LEVEL, wbits=-zlib.MAX_WBITS, zdict=self._history)
        self._history = (self._history + data[-HISTORY_BYTES:])[-HISTORY_BYTES:]
        self._checksum = zlib.crc32(data, self._checksum)
        self._size += len(data)
        header, self._header = self._header, b""
        return header + deflate.compress(data) + deflate.flush(zlib.Z_SYNC_FLUSH)

    def finish(self) -> bytes:
        sums = struct.pack("<II", self._checksum, self._size & 0xFFFFFFFF)
        return self._header + _LAST_BLOCK + sums


class CompressingDownstream:
    """Implements `Downstream` in front of another one, for one exchange."""

    __slots__ = ("_accepts_gzip", "_chunks", "_encoder", "_next", "_rule")

    def __init__(self, downstream: Downstream, rule: CompressionRule, request: Request) -> None:
        self._next = downstream
        self._rule = rule
        self._accepts_gzip: bool = accepts_gzip(request.headers.lines)
        self._encoder: GzipEncoder | None = None
        """Set while a compressed body is being streamed."""
        self._chunks: ChunkedParser | None = None

    def send_response(self, response: ResponseHead, lines: bytes, received: bytes) -> bool:
        head, status = lines.lower(), response.status
        if status < 200 or not (status == 304 or self._rule.covers(head)):
            return self._next.send_response(response, lines, received)
        if not _VARIES.search(head):
            lines += b"Vary: Accept-Encoding\r\n"
        # The length is 0 for HEAD, 204 and 304.
        if not self._accepts_gzip or status == 206 or 0 <= response.length < self._rule.min_bytes:
            return self._next.send_response(response, lines, received)
        return self._send_compressed(response, lines, received)

    def _send_compressed(self, response: ResponseHead, lines: bytes, received: bytes) -> bool:
        body, is_complete = received[response.size :], False
        if response.length == CHUNKED:
            self._chunks = chunks = ChunkedParser()
            payload: list[bytes] = []
            is_complete = chunks.find_end(body, 0, payload) >= 0 and not chunks.trailers
            body = b"".join(payload)
        is_complete = is_complete or len(body) == response.length
        if is_complete and len(body) < self._rule.min_bytes:
            return self._next.send_response(response, lines, received)
        # A strong ETag and byte ranges refer to the uncompressed bytes.
        lines = _STRONG_ETAG.sub(rb'\1 W/"', remove_headers(lines[8:-2], _REPLACED))
        encoder = GzipEncoder()
        body = encoder.encode(body)
        if is_complete:
            body += encoder.finish()
            length, framing = len(body), b"Content-Length: %d" % len(body)
        else:
            self._encoder, body = encoder, chunk(body)
            length, framing = CHUNKED, b"Transfer-Encoding: chunked"
        lines = b"HTTP/1.1%b\r\nContent-Encoding: gzip\r\n%b\r\n" % (lines, framing)
        compressed = ResponseHead(response.status, lines, length, keep_alive=True)
        compressed.has_keep_alive_header = response.has_keep_alive_header
        return self._next.send_response(compressed, lines, lines + b"\r\n" + body)

    def relay(self, data: bytes) -> bool:
        if self._encoder is None:
            return self._next.relay(data)
        if self._chunks is not None:
            payload: list[bytes] = []
            self._chunks.find_end(data, 0, payload)
            data = b"".join(payload)
        return not data or self._next.relay(chunk(self._encoder.encode(data)))

    def sink(self) -> Connection | None:
        return self._next.sink() if self._encoder is None else None

    def send_local_reply(self, reply: LocalReply, request_id: bytes, *, has_body: bool) -> None:
        self._next.send_local_reply(reply, request_id, has_body=has_body)

    def on_complete(self, *, is_complete: bool) -> None:
        if is_complete and self._encoder is not None:
            trailers = [] if self._chunks is None else self._chunks.trailers
            self._next.relay(chunk(self._encoder.finish()) + last_chunk(trailers))
        self._next.on_complete(is_complete=is_complete)

    def resume_request(self) -> None:
        self._next.resume_request()
