"""Normalizes hosts and paths before route matching.

An upstream may treat `/%61dmin`, `//admin` and `/x/../admin` as `/admin`. Routes must do the same,
or a client could bypass the route that protects that path.
"""

from __future__ import annotations

import re
from typing import Final

DASHBOARD_ROUTE_ID: Final = "swarmpy:dashboard"
HEALTH_PATH: Final = b"/.well-known/swarmpy/health"
"""The router answers this path itself, for any host."""
UNRESERVED: Final = re.compile(rb"%([46][1-9A-Fa-f]|[57][0-9Aa]|3[0-9]|2[DdEe]|5[Ff]|7[Ee])")
"""Percent-encoded letters, digits and -._~, which equal their decoded form (RFC 3986, 2.3)."""
UNRESOLVED: Final = re.compile(rb"%|/[/.]")
"""A path without a match is already normalized, and every upstream reads it in the same way."""
AMBIGUOUS: Final = re.compile(rb"(?i)%2f|%5c|/\.\.;")
"""What stays in a normalized path, although some upstreams read it as a slash or as `..`."""
_ENCODED_SLASH: Final = re.compile(rb"(?i)%2f|%5c")
_DOTS_WITH_PARAMETER: Final = re.compile(rb"/\.\.;[^/]*")
_SLASHES: Final = re.compile(rb"//+")


def normalize_host(header: bytes) -> bytes:
    """Return the name in a Host header, in lowercase and without port or trailing dot."""
    host = header.lower()
    if host[-1:] != b"]":
        name, colon, port = host.rpartition(b":")
        if colon and (not port or port.isdigit()):
            host = name
    return host.removesuffix(b".")


def target_path(target: bytes) -> bytes:
    """Return the normalized path of an origin-form target, without the query."""
    return normalize_path(target.partition(b"?")[0])


def normalize_path(path: bytes) -> bytes:
    """Decode unreserved characters, merge slashes and remove dot segments."""
    if UNRESOLVED.search(path) is None:
        return path
    return _without_dots(_SLASHES.sub(b"/", UNRESERVED.sub(_character, path)))


def readings(path: bytes) -> set[bytes]:
    """Return the paths that different upstreams could take `path` for.

    Servers differ in whether they decode, merge slashes and resolve dots, and in which order.
    """
    found: set[bytes] = set()
    for one in {path, UNRESERVED.sub(_character, path), _decoded(path)}:
        merged, resolved = _SLASHES.sub(b"/", one), _without_dots(one)
        found |= {one, merged, resolved, _without_dots(merged), _SLASHES.sub(b"/", resolved)}
    return found


def has_parent_segment(path: bytes) -> bool:
    """Return whether some upstream would find a `..` segment in the path."""
    return b"/../" in _decoded(path) + b"/"


def _decoded(path: bytes) -> bytes:
    slashed = _ENCODED_SLASH.sub(b"/", UNRESERVED.sub(_character, path))
    return _DOTS_WITH_PARAMETER.sub(b"/..", slashed)


def _character(code: re.Match[bytes]) -> bytes:
    return bytes([int(code[1], 16)])


def _without_dots(path: bytes) -> bytes:
    """Resolve `.` and `..`, which never lead above the root (RFC 3986, 5.2.4)."""
    parts: list[bytes] = []
    elements = path.split(b"/")[1:]
    for element in elements:
        if element == b"..":
            del parts[-1:]
        elif element != b".":
            parts.append(element)
    if elements[-1] in {b".", b".."}:
        parts.append(b"")
    return b"/" + b"/".join(parts)
