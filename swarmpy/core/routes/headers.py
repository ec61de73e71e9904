"""Parses request headers and builds the forwarding headers.

Each header line is classified once and cached. Clients repeat the same lines, and a lookup costs a
tenth of parsing.

Forwarding headers sent by the client are dropped, so upstreams can trust the router's.
"""

import re
from collections import defaultdict
from functools import lru_cache
from typing import Final

from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import RefusedRequest
from swarmpy.core.routes.refusals import FIELDS_MAX
from swarmpy.core.routes.url import normalize_host


class Forwarded:
    """The forwarding headers, which are the same for all requests of a connection to one host."""

    __slots__ = (
        "_authority",
        "_client",
        "_lines",
        "_scheme",
        "client",
        "client_port",
        "is_proxied",
        "is_tls",
        "port",
    )

    def __init__(self, client: str, client_port: int, port: int, *, is_tls: bool) -> None:
        """`port` is the port that the client connected to."""
        self.client = client
        self.client_port = client_port
        self.port = port
        self.is_tls = is_tls
        self.is_proxied: bool = False
        """Whether a trusted HTTP proxy has supplied these details."""
        self._client = client.encode()
        self._scheme = b"https" if is_tls else b"http"
        self._authority = b""
        self._lines = b""

    def lines(self, authority: bytes) -> bytes:
        """Return the CRLF-terminated header lines. `authority` is the Host header."""
        if authority != self._authority:
            client, scheme = self._client, self._scheme
            # RFC 7239, 6: an IPv6 address is bracketed and quoted.
            node = b'"[%b]"' % client if ":" in self.client else client
            self._lines = (
                b"X-Forwarded-For: %b\r\nX-Forwarded-Proto: %b\r\nX-Forwarded-Host: %b\r\n"
                b"X-Forwarded-Port: %d\r\nX-Real-IP: %b\r\n"
                b'Forwarded: for=%b;host="%b";proto=%b\r\n'
            ) % (client, scheme, authority, self.port, client, node, authority, scheme)
            self._authority = authority
        return self._lines


PASS: Final = 0
"""Forwarded unchanged."""
HOST: Final = 1
LENGTH: Final = 2
ENCODING: Final = 3
CONNECTION: Final = 4
EXPECT: Final = 5
REQUEST_ID: Final = 6
CONNECTION_AUTH: Final = 7
"""Credentials that authenticate a connection instead of a request."""
UPGRADE: Final = 8
DROP: Final = 9
"""A hop-by-hop header, or one that only the router may set."""
FORWARDED_FOR: Final = 10
FORWARDED_PROTO: Final = 11
IDENTITY: Final = 12
"""Any other X-Forwarded-* header. Like every kind from UPGRADE on, it is not forwarded."""

TOKEN: Final = bytes(c for c in range(33, 127) if c not in b'"(),/:;<=>?@[\\]{}')
"""The characters of header names and methods (RFC 9110, 5.6.2)."""
VALUE: Final = bytes([9, *range(32, 127), *range(128, 256)])
"""The characters of header values (RFC 9110, 5.5)."""
_LINE: Final = re.compile(rb"([%b]+):[%b]*" % (re.escape(TOKEN), re.escape(VALUE)))
CONNECTION_CREDENTIALS: Final = re.compile(rb"(?im)^authorization:[ \t]*(?:ntlm|negotiate)\b")

_SPECIAL: Final[dict[bytes, int]] = {
    b"host": HOST,
    b"content-length": LENGTH,
    b"transfer-encoding": ENCODING,
    b"connection": CONNECTION,
    b"upgrade": UPGRADE,
    b"keep-alive": DROP,
    b"proxy-connection": DROP,
    b"proxy-authorization": DROP,
    b"proxy": DROP,  # CGI programs would use it as their proxy (httpoxy)
    b"te": DROP,
    b"http2-settings": DROP,
    b"forwarded": DROP,
    b"x-forwarded-for": FORWARDED_FOR,
    b"x-forwarded-proto": FORWARDED_PROTO,
    b"x-real-ip": DROP,
    b"x-request-id": REQUEST_ID,
}
_FORWARDED: Final = b"x-forwarded-"

LINE_CACHE_SIZE: Final = 4096
LINE_MAX_BYTES: Final = 512
"""Longer lines are not cached, because they rarely repeat."""


class HeaderKindCache(dict[bytes, int]):
    """Maps a header line to its kind, such as PASS. Raises RefusedRequest for invalid lines."""

    def __init__(self) -> None:
        super().__init__()
        self._old: dict[bytes, int] = {}
        """The previous generation. Entries that are not used again are dropped at the next swap."""

    def __missing__(self, line: bytes) -> int:
        kind = self._old.get(line, -1)
        if kind < 0:
            kind = _classify(line)
        if len(line) <= LINE_MAX_BYTES:
            if len(self) >= LINE_CACHE_SIZE:
                self._old = dict(self)
                self.clear()
            self[line] = kind
        return kind


HEADER_KINDS: Final = HeaderKindCache()


def remove_headers(lines: bytes, names: frozenset[bytes]) -> bytes:
    """Remove the headers with the given lowercase names."""
    return b"\r\n".join(
        [line for line in lines.split(b"\r\n") if line.partition(b":")[0].lower() not in names]
    )


def is_end_to_end(line: bytes) -> bool:
    """Return whether a line is a valid header that has no meaning for the router."""
    try:
        return _classify(line) == PASS
    except RefusedRequest:
        return False


def _classify(line: bytes) -> int:
    parts = _LINE.fullmatch(line)
    if parts is None:
        raise RefusedRequest(refusals.HEADER)
    name = parts[1].lower()
    if name == b"expect":
        return EXPECT if b"100-continue" in line.lower() else DROP
    if name == b"te" and _value(line) == b"trailers":
        return PASS  # the router forwards trailers
    if name == b"authorization":
        return CONNECTION_AUTH if CONNECTION_CREDENTIALS.match(line) else PASS
    if name in _SPECIAL:
        return _SPECIAL[name]
    # Upstreams that turn headers into variables treat X_Real_IP as X-Real-IP.
    dashed = name.replace(b"_", b"-")
    if dashed.startswith(_FORWARDED):
        return IDENTITY
    return DROP if dashed in _SPECIAL else PASS


def _value(line: bytes) -> bytes:
    return line.partition(b":")[2].strip(b" \t")


DIGITS: Final = b"0123456789"
LENGTH_DIGITS_MAX: Final = 18
PADDED_DIGITS_MAX: Final = 32
"""With leading zeros."""
BLOCK_CACHE_SIZE: Final = 1024
CACHED_BLOCK_MAX_BYTES: Final = 1024
HOP_CACHE_SIZE: Final = 256
CACHED_HOP_MAX_BYTES: Final = 32 << 10
"""An entry of that cache can be as large as its header block, so larger blocks get none."""
_COOKIES: Final = re.compile(rb"(?im)^cookie:[ \t]*([^\r]*)")
_HOST: Final = re.compile(rb"(?:\[[\w:.%-]+\])?[\w!$&()*+.:=~\[\]-]*")
"""Some upstreams would find another host in a value with another character, such as a comma."""
PROTECTED_HEADERS: Final = frozenset(
    {b"host", b"content-length", b"transfer-encoding", b"cookie", b"authorization"}
)
"""The Connection header may not remove these, because that would change the message's meaning."""
_NO_UPGRADE: Final = re.compile(rb"(?i)h2c|http/2")
"""Upgrading to HTTP/2 would tunnel requests past the routes."""


def is_number(text: bytes) -> bool:
    """Return whether the text is an unambiguous length: only digits, and not too many."""
    if not text or text.translate(None, DIGITS) or len(text) > PADDED_DIGITS_MAX:
        return False
    return len(text) <= LENGTH_DIGITS_MAX or not text[:-LENGTH_DIGITS_MAX].strip(b"0")


class HopHeaders:
    """The parsed Host, framing and hop-by-hop headers. Most requests have the same ones."""

    __slots__ = (
        "_dropped", "_named", "authenticates_connection", "authority", "closes", "expects_continue",
        "forwarded_for", "forwarded_proto", "has_request_id", "host", "identity_lines",
        "is_chunked", "keep_alive", "length", "upgrade",
    )  # fmt: skip

    def __init__(self, lines: tuple[bytes, ...]) -> None:
        """Raises RefusedRequest if the headers are invalid or the framing is ambiguous."""
        values: defaultdict[int, list[bytes]] = defaultdict(list)
        self._dropped: set[bytes] = set()
        self.forwarded_for: bytes = b""
        self.forwarded_proto: bytes = b""
        """The values of all such lines, joined. Anyone can have written them."""
        self.identity_lines: list[bytes] = []
        """The other X-Forwarded-* headers, which a route can accept from a trusted proxy."""
        for line in lines:
            kind, value = HEADER_KINDS[line], _value(line)
            values[kind].append(value)
            if kind == IDENTITY:
                self.identity_lines.append(line)
            # Upstream connections are also kept alive, so that line can stay.
            if kind >= UPGRADE or (kind == CONNECTION and value != b"keep-alive"):
                self._dropped.add(line)
        if self._dropped:
            self.forwarded_for = b",".join(values[FORWARDED_FOR])
            self.forwarded_proto = b",".join(values[FORWARDED_PROTO])
        self.length: int = _length(values[LENGTH], values[ENCODING])
        """Body length in bytes, unless the body is chunked."""
        self.is_chunked: bool = bool(values[ENCODING])
        self.authority: bytes = b",".join(values[HOST])
        """The Host header as received."""
        if not self.authority or _HOST.fullmatch(self.authority) is None:
            raise RefusedRequest(refusals.HOST)
        self.host: bytes = normalize_host(self.authority)
        self.expects_continue: bool = EXPECT in values
        self.has_request_id: bool = REQUEST_ID in values
        self.authenticates_connection: bool = CONNECTION_AUTH in values
        options = {one.strip(b" \t") for one in b",".join(values[CONNECTION]).lower().split(b",")}
        self.closes: bool = b"close" in options
        self.keep_alive: bool = b"keep-alive" in options
        """Whether the client requested keep-alive, which is only needed in HTTP/1.0."""
        upgrade = values[UPGRADE][-1] if values[UPGRADE] and b"upgrade" in options else b""
        self.upgrade: bytes = b"" if _NO_UPGRADE.search(upgrade) else upgrade
        """The protocol that the client wants to upgrade to."""
        self._named = frozenset(options - PROTECTED_HEADERS - {b"", b"keep-alive", b"te"})
        """Headers that the Connection header marks as hop-by-hop."""

    def strip(self, block: bytes, lines: list[bytes]) -> bytes:
        """Return the headers to forward. `lines` is `block` split into lines."""
        if self._dropped:
            block = b"\r\n".join([line for line in lines if line not in self._dropped])
        return remove_headers(block, self._named) if self._named else block


class Headers:
    """A parsed header block, shared by requests that repeat it."""

    __slots__ = ("hop", "lines")

    def __init__(self, block: bytes) -> None:
        """`block` has no trailing CRLF. Raises RefusedRequest."""
        lines = block.split(b"\r\n")
        if len(lines) > FIELDS_MAX:
            raise RefusedRequest(refusals.HEAD_SIZE)
        special = tuple(filter(HEADER_KINDS.__getitem__, lines))
        is_cached = len(block) <= CACHED_HOP_MAX_BYTES
        self.hop: HopHeaders = _recent_hop(special) if is_cached else HopHeaders(special)
        self.lines: bytes = self.hop.strip(block, lines)
        """The lines to forward, without a trailing CRLF."""

    @property
    def cookie(self) -> bytes:
        """The values of all Cookie headers, joined."""
        return b"; ".join(_COOKIES.findall(self.lines))


def cached_headers(block: bytes) -> Headers:
    """Parse a header block, using a cache that all connections share."""
    return _recent(block) if len(block) <= CACHED_BLOCK_MAX_BYTES else Headers(block)


_recent: Final = lru_cache(BLOCK_CACHE_SIZE)(Headers)
_recent_hop: Final = lru_cache(HOP_CACHE_SIZE)(HopHeaders)


def _length(lengths: list[bytes], encodings: list[bytes]) -> int:
    if lengths and not is_number(b",".join(lengths)):
        raise RefusedRequest(refusals.FRAMING)
    if encodings and b",".join(encodings).lower() != b"chunked":
        raise RefusedRequest(refusals.TRANSFER_ENCODING)
    if encodings and lengths:
        raise RefusedRequest(refusals.FRAMING)
    return int(lengths[0]) if lengths else 0
