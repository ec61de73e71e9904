"""A parsed request, including the changes that filters make to it."""

import re
from typing import Final

from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import RefusedRequest
from swarmpy.core.routes.headers import CONNECTION_CREDENTIALS, TOKEN, Forwarded, Headers
from swarmpy.core.routes.url import HEALTH_PATH, UNRESOLVED, normalize_path

_REQUEST_LINE: Final = re.compile(rb"([%b]+) (/[^\0- \x7f?]*)(\?[^\0- \x7f]*)?" % re.escape(TOKEN))
"""Method, path and query. Clients send every character but spaces and controls unencoded."""
_METHOD_AND_SLASH: Final = re.compile(rb"[%b]+ /" % re.escape(TOKEN))
_REQUEST_ID: Final = re.compile(rb"(?im)^x-request-id:")
IDEMPOTENT: Final = frozenset({b"GET", b"HEAD", b"OPTIONS", b"PUT", b"DELETE"})
"""Methods that are safe to retry."""
_NONE: Final = frozenset[bytes]()


class Request:
    """A request head. Filters may modify `path`, `query` and the header lines."""

    __slots__ = (
        "forwarded",
        "headers",
        "lines",
        "matched",
        "method",
        "path",
        "prefix",
        "query",
        "received_path",
        "response_cookie",
        "response_lines",
        "response_removed",
    )

    def __init__(self, request_line: bytes, headers: Headers, forwarded: Forwarded) -> None:
        """`request_line` is "METHOD TARGET". Raises RefusedRequest."""
        parts = _REQUEST_LINE.fullmatch(request_line)
        method, path, query = _without_path(request_line) if parts is None else parts.groups(b"")
        if method in {b"CONNECT", b"TRACE"}:
            raise RefusedRequest(refusals.METHOD)
        self.method: bytes = method
        self.path: bytes = path
        """The normalized path, until a route preserves or rewrites it."""
        self.received_path: bytes = b""
        """The path as received, if servers may differ in how they read it."""
        if UNRESOLVED.search(path) is not None:
            self.path, self.received_path = normalize_path(path), path
        self.query: bytes = query
        self.headers = headers
        self.lines: bytes = headers.lines
        """Header lines for the upstream."""
        self.matched: bytes = b""
        """The path of the rule that matched."""
        self.prefix: bytes = b""
        """The prefix that was stripped from the path."""
        self.forwarded = forwarded
        """The client's address and connection details."""
        self.response_lines: bytes = b""
        """CRLF-terminated header lines to add to the response."""
        self.response_cookie: bytes = b""
        """The Set-Cookie line for a sticky session."""
        self.response_removed: frozenset[bytes] = _NONE
        """Lowercase names of the headers to remove from the response."""

    def head(self, request_id: bytes) -> bytes:
        """Return the upstream request head, including the final empty line."""
        hop = self.headers.hop
        added = self.forwarded.lines(hop.authority)
        if self.prefix:
            added += b"X-Forwarded-Prefix: %b\r\n" % self.prefix
        if hop.upgrade:
            added += b"Connection: Upgrade\r\nUpgrade: %b\r\n" % hop.upgrade
        if hop.has_request_id and _REQUEST_ID.search(self.lines):  # unless a filter has removed it
            end = b"\r\n"
        else:
            end = b"X-Request-Id: " + request_id + b"\r\n\r\n"
        return b"".join((
            self.method, b" ", self.path, self.query, b" HTTP/1.1\r\n", self.lines, b"\r\n",
            added, end,
        ))  # fmt: skip

    def authenticates_connection(self) -> bool:
        """Return whether it has NTLM or Negotiate credentials, from the client or a filter."""
        if self.headers.hop.authenticates_connection:
            return True
        is_changed = self.lines is not self.headers.lines
        return is_changed and CONNECTION_CREDENTIALS.search(self.lines) is not None

    @property
    def origin(self) -> bytes:
        """The scheme and the authority."""
        return (b"https://" if self.forwarded.is_tls else b"http://") + self.headers.hop.authority

    @property
    def url(self) -> bytes:
        """The absolute URL."""
        return self.origin + self.path + self.query


def _without_path(request_line: bytes) -> tuple[bytes, ...]:
    """Return method, path and query for a line without a valid path. Raises RefusedRequest."""
    if request_line == b"OPTIONS *":  # asks about the server itself
        return b"OPTIONS", HEALTH_PATH, b""
    if request_line.startswith(b"CONNECT "):
        raise RefusedRequest(refusals.METHOD)
    if _METHOD_AND_SLASH.match(request_line):
        raise RefusedRequest(refusals.URL_CHARACTER)
    raise RefusedRequest(refusals.REQUEST_LINE)
