"""Reads the header lines of a request: what they say about this hop, and which go on."""

from __future__ import annotations

import re
from collections import defaultdict
from functools import lru_cache
from typing import Final

from swarmpy.core.routes.errors import Malformed
from swarmpy.core.routes.lines import (
    CONNECTION,
    DROP,
    ENCODING,
    HOST,
    LENGTH,
    MEANINGS,
    UPGRADE,
    without,
)
from swarmpy.core.routes.url import host_of

FIELDS_MAX: Final = 100
DIGITS: Final = b"0123456789"
LENGTH_DIGITS_MAX: Final = 18
RECENT_MAX: Final = 1024
RECENT_MAX_BYTES: Final = 1024
HOPS_MAX: Final = 256
"""Each may be as long as a head."""
_COOKIES: Final = re.compile(rb"(?im)^cookie:[ \t]*([^\r]*)")
_HOST_CHARACTERS: Final = b"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789-._:[]"
NOT_TO_BE_NAMED: Final = frozenset(
    {b"host", b"content-length", b"transfer-encoding", b"cookie", b"authorization"}
)
"""Connection may not take these from a message: whoever gets it would read another one."""
_NO_UPGRADE: Final = re.compile(rb"(?i)h2c|http/2")
"""A tunnel of requests that no route would see."""


def is_number(text: bytes) -> bool:
    """Say whether it is a length as all servers read it: digits, and not too many."""
    return bool(text) and not text.translate(None, DIGITS) and len(text) <= LENGTH_DIGITS_MAX


class Hop:
    """What the few lines say that are for the router. Most requests have the same."""

    __slots__ = (
        "_dropped", "_named", "authority", "closes", "host", "is_chunked", "keeps", "length",
        "upgrade",
    )  # fmt: skip

    def __init__(self, lines: tuple[bytes, ...]) -> None:
        """Raises Malformed, also where two servers could disagree on where the request ends."""
        said: defaultdict[int, list[bytes]] = defaultdict(list)
        self._dropped: set[bytes] = set()
        for line in lines:
            kind, value = MEANINGS[line], line.partition(b":")[2].strip(b" \t")
            said[kind].append(value)
            # The router keeps its connections alive, too: that line may stay.
            if kind in {DROP, UPGRADE} or (kind == CONNECTION and value != b"keep-alive"):
                self._dropped.add(line)
        self.length: int = _length(said[LENGTH], said[ENCODING])
        """Bytes of the body, unless it is chunked."""
        self.is_chunked: bool = bool(said[ENCODING])
        self.authority: bytes = b",".join(said[HOST])
        """The Host header as it came."""
        if not self.authority or self.authority.translate(None, _HOST_CHARACTERS):
            raise Malformed("Host is not one name")
        self.host: bytes = host_of(self.authority)
        options = {one.strip(b" \t") for one in b",".join(said[CONNECTION]).lower().split(b",")}
        self.closes: bool = b"close" in options
        self.keeps: bool = b"keep-alive" in options
        """HTTP/1.0 asks for what HTTP/1.1 does anyway."""
        upgrade = said[UPGRADE][-1] if said[UPGRADE] and b"upgrade" in options else b""
        self.upgrade: bytes = b"" if _NO_UPGRADE.search(upgrade) else upgrade
        """Which protocol is asked for."""
        self._named = frozenset(options - NOT_TO_BE_NAMED - {b"", b"keep-alive"})
        """Headers that mean only this hop."""

    def passed(self, block: bytes, lines: list[bytes]) -> bytes:
        """Return what goes on of a block, whose lines are given, too."""
        if self._dropped:
            block = b"\r\n".join([line for line in lines if line not in self._dropped])
        return without(block, self._named) if self._named else block


class Headers:
    """The lines of one request, or of all that repeat them."""

    __slots__ = ("hop", "lines")

    def __init__(self, block: bytes) -> None:
        """`block` has no line break after the last line. Raises Malformed."""
        lines = block.split(b"\r\n")
        if len(lines) > FIELDS_MAX:
            raise Malformed(f"more than {FIELDS_MAX} header fields", 431)
        self.hop: Hop = _recent_hop(tuple(filter(MEANINGS.__getitem__, lines)))
        self.lines: bytes = self.hop.passed(block, lines)
        """Those that go on, without a line break at the end."""

    @property
    def cookie(self) -> bytes:
        """The values of all such headers, as one."""
        return b"; ".join(_COOKIES.findall(self.lines))


def recent_headers(block: bytes) -> Headers:
    """Return them at once for lines that came lately, on whatever connection."""
    return _recent(block) if len(block) <= RECENT_MAX_BYTES else Headers(block)


_recent: Final = lru_cache(RECENT_MAX)(Headers)
_recent_hop: Final = lru_cache(HOPS_MAX)(Hop)


def _length(lengths: list[bytes], encodings: list[bytes]) -> int:
    if lengths and not is_number(b",".join(lengths)):
        raise Malformed("Content-Length is not one number")
    if encodings and b",".join(encodings).lower() != b"chunked":
        raise Malformed("Transfer-Encoding is not chunked", 501)
    if encodings and lengths:
        raise Malformed("both Transfer-Encoding and Content-Length")
    return int(lengths[0]) if lengths else 0
