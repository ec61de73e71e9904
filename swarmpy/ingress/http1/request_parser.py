"""Splits what a client of HTTP/1.1 sends into requests, whatever pieces it comes in."""

from __future__ import annotations

import re
from typing import Final

from swarmpy.core.routes.errors import Malformed
from swarmpy.core.routes.headers import Forwarded, Headers, recent_headers
from swarmpy.core.routes.request import Request
from swarmpy.ingress.http1.body import CHUNKED, Body

HEAD_MAX_BYTES: Final = 32 << 10
_EMPTY_LINES: Final = re.compile(rb"\A(?:\r\n)+")


class Inbound:
    """One request after the other: `request` until there is one, then `body` until `is_whole`."""

    __slots__ = (
        "_block",
        "_body",
        "_headers",
        "forwarded",
        "is_old",
        "is_whole",
        "keeps",
        "rest",
    )

    def __init__(self, forwarded: Forwarded) -> None:
        self.forwarded = forwarded
        """Who asks."""
        self._block: bytes = b""
        self._headers: Headers | None = None
        """What `_block`, the last header lines, meant: most clients repeat them."""
        self._body: Body | None = None
        self.rest: bytes = b""
        """What came, and is not given out yet: of a head, or after a whole request."""
        self.is_whole: bool = True
        """The body of the last request has come."""
        self.keeps: bool = True
        """The client may send another request after this one."""
        self.is_old: bool = False
        """It speaks HTTP/1.0, and knows neither chunks nor 1xx."""

    def request(self, data: bytes) -> Request | None:
        """Take what came; return the next request once its head has come. Raises Malformed.

        Unless it `is_whole`, what came of its body is in `rest`, for `body`.
        """
        if self.rest:
            data = self.rest + data
        if data[:2] == b"\r\n":  # some clients end a body with a line too many
            data = _EMPTY_LINES.sub(b"", data)
        head, is_there, rest = data.partition(b"\r\n\r\n")
        if len(head) > HEAD_MAX_BYTES:
            raise Malformed(f"a head of more than {HEAD_MAX_BYTES} bytes", 431)
        if not is_there:
            self.rest = data
            return None
        first, _, block = head.partition(b"\r\n")
        headers = self._headers
        if headers is None or block != self._block:
            # Programs that connect for each request repeat their lines, too.
            headers = recent_headers(block) if headers is None else Headers(block)
            self._headers = headers
            self._block = block
        self.is_old = False
        self.keeps = not headers.hop.closes
        asked, _, version = first.rpartition(b" ")
        if version != b"HTTP/1.1":
            if version != b"HTTP/1.0":
                raise Malformed("the first line does not end in HTTP/1.1")
            self.is_old = True
            self.keeps = headers.hop.keeps
        request = Request(asked, headers, self.forwarded)
        self.rest = rest
        if headers.hop.length or headers.hop.is_chunked:
            self._body = Body(headers.hop.length or CHUNKED)
            self.is_whole = False
        return request

    def body(self, data: bytes) -> bytes:
        """Take what came; return what of it belongs to the request. Raises Malformed."""
        if self.rest:
            data, self.rest = self.rest + data, b""
        end = 0 if self._body is None else self._body.end_in(data)
        if end < 0:
            return data
        self._body, self.is_whole = None, True
        if end < len(data):
            self.rest = data[end:]
            return data[:end]
        return data
