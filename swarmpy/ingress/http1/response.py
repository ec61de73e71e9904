"""Parses upstream response heads and encodes responses for HTTP/1.1 and HTTP/1.0 clients."""

import re
from functools import lru_cache
from typing import Final

from swarmpy.core.routes.headers import PROTECTED_HEADERS, TOKEN, VALUE, is_number, remove_headers
from swarmpy.ingress.http1.body import CHUNKED, UNTIL_CLOSED, ChunkedParser

HEAD_MAX_BYTES: Final = 10 << 20
CACHE_SIZE: Final = 128
"""Size of the caches of converted heads. Consecutive responses often have the same head."""
CACHED_HEAD_MAX_BYTES: Final = 16 << 10
_TIDY_HEAD: Final = re.compile(
    rb"HTTP/1\.[01] [1-9][0-9][0-9](?: [%b]*)?\r\n(?:[%b]+:[%b]*\r\n)*"
    % (re.escape(VALUE), re.escape(TOKEN), re.escape(VALUE))
)
_UNTIDY: Final = -3
_STREAM_TYPE: Final = re.compile(
    rb"\r\n(?i:content-type:[ \t]*(?:text/event-stream|application/grpc|multipart/x-mixed-replace))"
)
_CONNECTION_CHALLENGE: Final = re.compile(
    rb"\r\n(?i:www-authenticate:(?:[^\r]*,)?[ \t]*(?:ntlm|negotiate))\b"
)
_HOP_BY_HOP: Final = frozenset(
    {b"connection", b"keep-alive", b"proxy-connection", b"upgrade", b"proxy-authenticate"}
)


class ResponseHead:
    """The status line and headers, each ending in CRLF, without the final empty line."""

    __slots__ = (
        "has_keep_alive_header", "has_repaired_headers", "is_stream", "keep_alive", "length",
        "lines", "size", "status",
    )  # fmt: skip

    def __init__(
        self, status: int, lines: bytes, length: int, *, keep_alive: bool, size: int = 0
    ) -> None:
        """`size` is the received size, including the empty line. It defaults to that of `lines`."""
        self.status = status
        self.lines = lines
        """The lines to forward. Hop-by-hop headers are removed, except "Connection: keep-alive"."""
        self.has_keep_alive_header: bool = False
        """Whether `lines` contains "Connection: keep-alive", which also applies downstream."""
        self.size = size or len(lines) + 2
        self.length = length
        """Body length in bytes, or CHUNKED or UNTIL_CLOSED."""
        self.keep_alive = keep_alive
        """Whether the upstream connection can be reused."""
        self.has_repaired_headers: bool = False
        """Whether more than the line ends of its headers had to be changed."""
        self.is_stream: bool = status == 101 or (length < 0 and bool(_STREAM_TYPE.search(lines)))
        """Whether the response is of a kind that lasts until one side closes it."""

    def has_connection_challenge(self) -> bool:
        """Return whether it asks the client to authenticate the connection."""
        return _CONNECTION_CHALLENGE.search(self.lines) is not None

    def can_pass_through(self, lines: bytes) -> bool:
        """Return whether the received bytes can be sent unchanged to a keep-alive client.

        `lines` is the head that the client should receive.
        """
        return lines is self.lines and len(lines) + 2 == self.size and self.length != UNTIL_CLOSED


def parse_response_head(head: bytes, *, has_body: bool) -> ResponseHead | None:
    """Parse a head, given without its empty line. `has_body` is False for HEAD requests.

    Return None unless it is tidy; see response_repair.py.
    """
    if _TIDY_HEAD.fullmatch(head) is None:
        return None
    low = head.lower()
    status = int(low[9:12])
    keep_alive = low[7:8] == b"1"
    length = _length(low)
    if length == _UNTIDY or (length == CHUNKED and not keep_alive):  # HTTP/1.0 has no chunks
        return None
    if status == 204 or status < 200:
        if length not in {0, UNTIL_CLOSED}:
            return None
        length = 0
    elif not has_body or status == 304:
        length = 0
    options = b""
    lines = head
    at = low.find(b"\r\nconnection:")
    if at >= 0 and status != 101:
        options = low[at + 13 : low.find(b"\r", at + 13)].strip(b" \t")
        if options != b"keep-alive":
            keep_alive = keep_alive and b"close" not in options
            lines = _strip_hop_by_hop(head, options)
    keep_alive = keep_alive and length != UNTIL_CLOSED
    response = ResponseHead(status, lines, length, keep_alive=keep_alive, size=len(head) + 2)
    response.has_keep_alive_header = options == b"keep-alive"
    return response


def _length(low: bytes) -> int:
    """Return a `ResponseHead.length`, or _UNTIDY unless there is at most one valid framing."""
    length = _value(low, b"\r\ncontent-length:")
    if low.find(b"\r\ntransfer-encoding:") >= 0:
        is_tidy = length is None and _value(low, b"\r\ntransfer-encoding:") == b"chunked"
        return CHUNKED if is_tidy else _UNTIDY
    if length is None:
        return UNTIL_CLOSED
    return int(length) if is_number(length) else _UNTIDY


def _value(low: bytes, name: bytes) -> bytes | None:
    """Return the value of a header, None if it is absent, or b"" if it is repeated."""
    at = low.find(name)
    if at < 0:
        return None
    start = at + len(name)
    end = low.find(b"\r", start)
    if low.find(name, end) >= 0:
        return b""
    return low[start:end].strip(b" \t")


def _strip_hop_by_hop(head: bytes, options: bytes) -> bytes:
    named = {one.strip(b" \t") for one in options.split(b",")} - PROTECTED_HEADERS
    return remove_headers(head[:-2], _HOP_BY_HOP | named) + b"\r\n"


_CONNECTION: Final = frozenset({b"connection"})


def _with_connection_close(lines: bytes) -> bytes:
    """Set "Connection: close" in a head."""
    return remove_headers(lines[:-2], _CONNECTION) + b"\r\nConnection: close\r\n"


_recent_with_close: Final = lru_cache(CACHE_SIZE)(_with_connection_close)


class ResponseEncoder:
    """Encodes one response. The body only changes for HTTP/1.0, where it is de-chunked."""

    __slots__ = ("_chunks", "head", "keep_alive")

    def __init__(
        self, response: ResponseHead, lines: bytes, *, keep_alive: bool, is_http10: bool
    ) -> None:
        """`lines` is the head to send, each line ending in CRLF."""
        self._chunks: ChunkedParser | None = None
        if response.length == CHUNKED and is_http10:
            self._chunks = ChunkedParser()
            lines = remove_headers(lines[:-2], frozenset({b"transfer-encoding"})) + b"\r\n"
        self.keep_alive = keep_alive and response.length != UNTIL_CLOSED and self._chunks is None
        """Whether the downstream connection can be reused."""
        if not self.keep_alive:
            is_cached = len(lines) <= CACHED_HEAD_MAX_BYTES
            lines = _recent_with_close(lines) if is_cached else _with_connection_close(lines)
        elif is_http10 and not response.has_keep_alive_header:
            lines += b"Connection: keep-alive\r\n"
        self.head: bytes = lines + b"\r\n"

    @property
    def changes_body(self) -> bool:
        return self._chunks is not None

    def body(self, data: bytes) -> bytes:
        """Return what to send for a piece of the body."""
        if self._chunks is None or not data:
            return data
        payload: list[bytes] = []
        self._chunks.find_end(data, 0, payload)
        return b"".join(payload)
