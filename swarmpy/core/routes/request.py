"""One request on its way: what was asked, and what the filters of its route make of it."""

from __future__ import annotations

import re
from typing import Final

from swarmpy.core.routes.errors import Malformed
from swarmpy.core.routes.headers import TOKEN, Forwarded, Headers
from swarmpy.core.routes.url import resolved

_FIRST: Final = re.compile(
    rb"([%b]+) (/[^\0- \"#<>\\^`{|}\x7f?]*)(\?[^\0- \"#<>\\^`{|}\x7f]*)?" % re.escape(TOKEN)
)
"""Method, path and query. Of characters RFC 3986 allows less, and browsers send it."""
IDEMPOTENT: Final = frozenset({b"GET", b"HEAD", b"OPTIONS", b"PUT", b"DELETE"})
"""Asking twice does what asking once does."""
_NONE: Final = frozenset[bytes]()


class Request:
    """Filters change `path`, `query` and the lines."""

    __slots__ = (
        "answer_cookie",
        "answer_lines",
        "answer_without",
        "forwarded",
        "headers",
        "lines",
        "matched",
        "method",
        "path",
        "prefix",
        "query",
    )

    def __init__(self, first: bytes, headers: Headers, forwarded: Forwarded) -> None:
        """`first` is "METHOD TARGET". Raises Malformed."""
        parts = _FIRST.fullmatch(first) or _FIRST.fullmatch(_in_origin_form(first, headers))
        if parts is None:
            raise Malformed("the first line is not METHOD TARGET HTTP/1.1")
        method, path, query = parts.groups(b"")
        if method in {b"CONNECT", b"TRACE"}:
            raise Malformed("this method is not for servers behind a router", 405)
        self.method: bytes = method
        self.path: bytes = resolved(path)
        """What routes were compared with; the backend gets no other."""
        self.query: bytes = query
        self.headers = headers
        self.lines: bytes = headers.lines
        """Header lines for the backend."""
        self.matched: bytes = b""
        """The path that the route asked for."""
        self.prefix: bytes = b""
        """What was taken off the path."""
        self.forwarded = forwarded
        """Who asks."""
        self.answer_lines: bytes = b""
        """Header lines for the client, each ended by CR LF."""
        self.answer_cookie: bytes = b""
        """One more, that names the task."""
        self.answer_without: frozenset[bytes] = _NONE
        """Names of headers, in lower case, that the client does not get."""

    def head(self, request_id: bytes) -> bytes:
        """Return what a task gets, up to the empty line and with it."""
        hop = self.headers.hop
        ours = self.forwarded.lines(hop.authority)
        if self.prefix:
            ours += b"X-Forwarded-Prefix: %b\r\n" % self.prefix
        if hop.upgrade:
            ours += b"Connection: Upgrade\r\nUpgrade: %b\r\n" % hop.upgrade
        return b"".join((
            self.method, b" ", self.path, self.query, b" HTTP/1.1\r\n", self.lines, b"\r\n",
            ours, b"X-Request-Id: ", request_id, b"\r\n\r\n",
        ))  # fmt: skip

    @property
    def url(self) -> bytes:
        """Return all of it, as a browser shows it."""
        scheme = b"https://" if self.forwarded.is_tls else b"http://"
        return scheme + self.headers.hop.authority + self.path + self.query


def _in_origin_form(first: bytes, headers: Headers) -> bytes:
    """Return it with the path of a whole URL, which must name the same host as the header."""
    method, _, target = first.partition(b" ")
    if target[:1] == b"/":
        return first
    scheme, _, rest = target.partition(b"://")
    authority, slash, path = rest.partition(b"/")
    if (
        scheme.lower() not in {b"http", b"https"}
        or authority.lower() != headers.hop.authority.lower()
    ):
        raise Malformed("the first line names no path, or another host than the header")
    return method + b" " + (slash + path if slash else b"/")
