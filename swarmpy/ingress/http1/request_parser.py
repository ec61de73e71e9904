"""Incremental parser for HTTP/1.1 requests."""

from __future__ import annotations

import re
from typing import Final

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.headers import Forwarded, Headers, cached_headers
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.body import CHUNKED, BodyFraming

HEAD_MAX_BYTES: Final = 32 << 10
_EMPTY_LINES: Final = re.compile(rb"\A(?:\r\n)+")


class RequestParser:
    """Call `request` until it returns one, then `body` until `is_complete`, and repeat."""

    __slots__ = (
        "_block",
        "_body",
        "_headers",
        "buffer",
        "forwarded",
        "is_complete",
        "is_http10",
        "keep_alive",
    )

    def __init__(self, forwarded: Forwarded) -> None:
        self.forwarded = forwarded
        """The client's address and connection details."""
        self._block: bytes = b""
        self._headers: Headers | None = None
        """The parsed form of `_block`, the previous header block. Most clients repeat it."""
        self._body: BodyFraming | None = None
        self.buffer: bytes = b""
        """Buffered input: a partial head, or bytes that follow a complete request."""
        self.is_complete: bool = True
        """Whether the body of the current request has been received in full."""
        self.keep_alive: bool = True
        """Whether the client may send another request after this one."""
        self.is_http10: bool = False
        """Whether the client uses HTTP/1.0, which has no chunked encoding or 1xx responses."""

    def request(self, data: bytes) -> Request | None:
        """Consume input and return the next request once its head is complete.

        Body bytes that were already received stay in `buffer` for `body`. Raises MalformedMessage.
        """
        if self.buffer:
            data = self.buffer + data
        if data[:2] == b"\r\n":  # some clients send an extra CRLF after a body
            data = _EMPTY_LINES.sub(b"", data)
        head, separator, rest = data.partition(b"\r\n\r\n")
        if len(head) > HEAD_MAX_BYTES:
            raise MalformedMessage(f"request head is larger than {HEAD_MAX_BYTES} bytes", 431)
        if not separator:
            self.buffer = data
            return None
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
                raise MalformedMessage("unsupported HTTP version in the request line")
            self.is_http10 = True
            self.keep_alive = headers.hop.keep_alive
        request = Request(method_and_target, headers, self.forwarded)
        self.buffer = rest
        if headers.hop.length or headers.hop.is_chunked:
            self._body = BodyFraming(headers.hop.length or CHUNKED)
            self.is_complete = False
        return request

    def body(self, data: bytes) -> bytes:
        """Consume input and return the part that is request body. Raises MalformedMessage."""
        if self.buffer:
            data, self.buffer = self.buffer + data, b""
        end = 0 if self._body is None else self._body.find_end(data)
        if end < 0:
            return data
        self._body, self.is_complete = None, True
        if end < len(data):
            self.buffer = data[end:]
            return data[:end]
        return data
