"""Incremental parser for HTTP/1.1 requests."""

import re
from collections.abc import Callable
from typing import Final

from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import MalformedMessage, RefusedRequest
from swarmpy.core.routes.headers import Forwarded, Headers, cached_headers
from swarmpy.core.routes.refusals import HEAD_MAX_BYTES
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.body import CHUNKED, BodyFraming
from swarmpy.ingress.http1.head import PartialHead, split_lines, unfold

_TLS_HANDSHAKE: Final = b"\x16"
"""The first byte of a ClientHello."""
_REQUEST_LINE: Final = re.compile(rb"([^ ]+) (.+) HTTP/1\.([0-9])")
_ABSOLUTE_TARGET: Final = re.compile(rb"[A-Za-z][A-Za-z0-9+.-]*:(?://([^/?#]*)|(?=/))/?(.*)")
"""The authority, and the rest without its first slash."""
_FOLDED_FRAMING: Final = re.compile(
    rb"(?i)\n[ \t]+(?:content-length|transfer-encoding)"
    rb"|\n(?:content-length|transfer-encoding):[^\n]*\n[ \t]"
)
_FRAMING_BESIDE_LF: Final = re.compile(
    rb"(?i)(?<!\r)\n(?:content-length|transfer-encoding):"
    rb"|\n(?:content-length|transfer-encoding):[^\n]*(?<!\r)\n"
)


class RequestParser:
    """Call `request` until it returns one, then `body` until `is_complete`, and repeat."""

    __slots__ = (
        "_block",
        "_body",
        "_headers",
        "_local_address",
        "buffer",
        "forwarded",
        "is_complete",
        "is_http10",
        "keep_alive",
        "partial",
    )

    def __init__(self, forwarded: Forwarded, local_address: Callable[[], tuple[str, ...]]) -> None:
        """`local_address` is the socket's `getsockname`. It stands in for a missing host."""
        self.forwarded = forwarded
        """The client's address and connection details."""
        self._local_address = local_address
        self._block: bytes = b""
        self._headers: Headers | None = None
        """The parsed form of `_block`, the previous header block. Most clients repeat it."""
        self._body: BodyFraming | None = None
        self.buffer: bytes = b""
        """Input that follows the last head or body."""
        self.partial: PartialHead | None = None
        self.is_complete: bool = True
        """Whether the body of the current request has been received in full."""
        self.keep_alive: bool = True
        """Whether the client may send another request after this one."""
        self.is_http10: bool = False
        """Whether the client uses HTTP/1.0, which has no chunked encoding or 1xx responses."""

    def buffered_bytes(self) -> int:
        partial_bytes = 0 if self.partial is None else self.partial.size
        return partial_bytes + len(self.buffer) + len(self._block)

    def request(self, data: bytes) -> Request | None:
        """Consume input and return the next request once its head is complete.

        Body bytes that were already received stay in `buffer` for `body`. Raises RefusedRequest.
        """
        if self.buffer:
            data, self.buffer = self.buffer + data, b""
        head, separator, rest = data.partition(b"\r\n\r\n")
        if separator and self.partial is None and len(head) < HEAD_MAX_BYTES:
            try:
                return self._parse(head, rest)
            except RefusedRequest:
                pass  # it may only be untidy
        return self._collect(data)

    def _parse(self, head: bytes, rest: bytes) -> Request:
        """Parse a tidy head, given without its last CRLF and its empty line."""
        request_line, _, block = head.partition(b"\r\n")
        headers = self._headers
        if headers is None or block != self._block:
            # Clients that open a connection per request also repeat their headers.
            headers = cached_headers(block) if headers is None else Headers(block)
            self._headers = headers
            self._block = block
        self.is_http10 = False
        self.keep_alive = not headers.hop.closes
        method_and_target, _, version = request_line.rpartition(b" ")
        if version != b"HTTP/1.1":
            if version != b"HTTP/1.0":
                raise RefusedRequest(refusals.REQUEST_LINE)
            self.is_http10 = True
            self.keep_alive = headers.hop.keep_alive
        request = Request(method_and_target, headers, self.forwarded)
        self.buffer = rest
        if headers.hop.length or headers.hop.is_chunked:
            self._body = BodyFraming(headers.hop.length or CHUNKED, is_request=True)
            self.is_complete = False
        return request

    def _collect(self, data: bytes) -> Request | None:
        """Handle a head that is incomplete or untidy."""
        if self.partial is None:
            data = data.lstrip(b"\r\n")  # some clients send an empty line after a body
            if not data:
                return None
            if data.startswith(_TLS_HANDSHAKE):
                raise RefusedRequest(refusals.TLS_ON_HTTP_PORT)
            self.partial = PartialHead()
        found = self.partial.add(data)
        if (self.partial.size if found is None else len(found[0])) > HEAD_MAX_BYTES:
            raise RefusedRequest(refusals.HEAD_SIZE)
        if found is None:
            return None
        request = self._parse_untidy(found[0], found[1])
        self.partial = None
        return request

    def _parse_untidy(self, head: bytes, rest: bytes) -> Request:
        if _has_ambiguous_framing(head):
            raise RefusedRequest(refusals.FRAMING)
        request_line, *folded = split_lines(head)
        lines = unfold(folded)
        request = self._parse(self._tidy_head(request_line, lines), rest)
        if b"\r\n".join([request_line, *lines, b"", b""]) != head:
            # A proxy in front may have read other lines, and so disagree on what follows.
            self.keep_alive = False
        return request

    def _tidy_head(self, request_line: bytes, lines: list[bytes]) -> bytes:
        """Return a head with a known version, a target without a host, and a Host header."""
        parts = _REQUEST_LINE.fullmatch(request_line)
        if parts is None:
            raise RefusedRequest(refusals.REQUEST_LINE)
        method, target, minor_version = parts.groups()
        is_http10 = minor_version == b"0"
        hosts = [line[5:].strip(b" \t") for line in lines if _is_host(line)]
        if len(hosts) > 1 or not (hosts or is_http10):
            raise RefusedRequest(refusals.HOST)
        host = b"".join(hosts)
        absolute = _ABSOLUTE_TARGET.fullmatch(target)
        if absolute is not None:  # its host takes precedence (RFC 9112, 3.2.2)
            authority, rest = absolute.groups(b"")
            host, target = authority.rpartition(b"@")[2] or host, b"/" + rest
        if not host or hosts != [host]:
            lines = [line for line in lines if not _is_host(line)]
            lines.insert(0, b"Host: " + (host or self._local_host()))
        version = b"HTTP/1.0" if is_http10 else b"HTTP/1.1"
        return b"\r\n".join([b" ".join((method, target, version)), *lines])

    def _local_host(self) -> bytes:
        address = self._local_address()[0].removeprefix("::ffff:")
        return (f"[{address}]" if ":" in address else address).encode()

    def body(self, data: bytes) -> bytes:
        """Consume input and return the request body in it. Raises RefusedRequest."""
        if self.buffer:
            data, self.buffer = self.buffer + data, b""
        if self._body is None:
            self.buffer = data
            return b""
        try:
            body, end = self._body.read(data, 0)
        except MalformedMessage:
            raise RefusedRequest(refusals.CHUNK) from None
        if end >= 0:
            self._body, self.is_complete = None, True
            self.buffer = data[end:]
        return body


def _is_host(line: bytes) -> bool:
    return line[:5].lower() == b"host:"


def _has_ambiguous_framing(head: bytes) -> bool:
    """Return whether a proxy in front, which splits lines only at CRLF, could see another body."""
    if _FOLDED_FRAMING.search(head):
        return True
    return b"\r\n" in head and _FRAMING_BESIDE_LF.search(head) is not None
