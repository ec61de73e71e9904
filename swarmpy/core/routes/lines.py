"""What a header line of a request means to a router; each line is read once and then known.

Clients send the same lines again and again, so looking one up takes a tenth of reading it.
"""

from __future__ import annotations

import re
from typing import Final

from swarmpy.core.routes.errors import Malformed

PASS: Final = 0
"""Goes on as it is."""
HOST: Final = 1
LENGTH: Final = 2
ENCODING: Final = 3
CONNECTION: Final = 4
UPGRADE: Final = 5
DROP: Final = 6
"""Means only this hop, or is what only the router may say."""

TOKEN: Final = bytes(c for c in range(33, 127) if c not in b'"(),/:;<=>?@[\\]{}')
"""What names and methods are made of (RFC 9110, 5.6.2)."""
VALUE: Final = bytes([9, *range(32, 127), *range(128, 256)])
"""What values are made of (RFC 9110, 5.5)."""
_LINE: Final = re.compile(rb"([%b]+):[%b]*" % (re.escape(TOKEN), re.escape(VALUE)))

_SPECIAL: Final[dict[bytes, int]] = {
    b"host": HOST,
    b"content-length": LENGTH,
    b"transfer-encoding": ENCODING,
    b"connection": CONNECTION,
    b"upgrade": UPGRADE,
    b"keep-alive": DROP,
    b"proxy-connection": DROP,
    b"proxy-authorization": DROP,
    b"proxy": DROP,  # CGI would take it for the proxy to use: httpoxy
    b"te": DROP,
    b"http2-settings": DROP,
    b"forwarded": DROP,
    b"x-real-ip": DROP,
    b"x-request-id": DROP,
}
_FORWARDED: Final = b"x-forwarded-"

KNOWN_MAX: Final = 4096
LINE_MAX_BYTES: Final = 512
"""Longer ones are read each time: they are rarely the same."""


class Meanings(dict[bytes, int]):
    """A header line -> one of the above. Raises Malformed for what is no header line."""

    def __init__(self) -> None:
        super().__init__()
        self._old: dict[bytes, int] = {}
        """Not asked for since there were last too many: forgotten the next time."""

    def __missing__(self, line: bytes) -> int:
        known = self._old.get(line, -1)
        if known < 0:
            known = _read(line)
        if len(line) <= LINE_MAX_BYTES:
            if len(self) >= KNOWN_MAX:
                self._old = dict(self)
                self.clear()
            self[line] = known
        return known


MEANINGS: Final = Meanings()


def without(lines: bytes, names: frozenset[bytes]) -> bytes:
    """Return header lines but those with one of the names, which are in lower case."""
    return b"\r\n".join(
        [line for line in lines.split(b"\r\n") if line.partition(b":")[0].lower() not in names]
    )


def _read(line: bytes) -> int:
    parts = _LINE.fullmatch(line)
    if parts is None:
        raise Malformed("a header line has no name, or a control character within")
    name = parts[1].lower()
    if name == b"expect" and line[7:].strip(b" \t").lower() != b"100-continue":
        raise Malformed("Expect is not 100-continue", 417)
    if name in _SPECIAL:
        return _SPECIAL[name]
    # Backends that make variables of headers cannot tell X_Real_IP from X-Real-IP.
    dashed = name.replace(b"_", b"-")
    return DROP if dashed in _SPECIAL or dashed.startswith(_FORWARDED) else PASS
