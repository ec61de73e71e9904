"""Normalizes hosts and paths before route matching.

An upstream may treat `/%61dmin`, `//admin` and `/x/../admin` as `/admin`. Routes must do the same,
or a client could bypass the route that protects that path.
"""

import re
from collections.abc import Callable
from typing import Final
from urllib.parse import quote_from_bytes

DASHBOARD_ROUTE_ID: Final = "swarmpy:dashboard"
HEALTH_PATH: Final = b"/.well-known/swarmpy/health"
"""The router answers this path itself, for any host."""
UNRESERVED: Final = re.compile(rb"%([46][1-9A-Fa-f]|[57][0-9Aa]|3[0-9]|2[DdEe]|5[Ff]|7[Ee])")
"""Percent-encoded letters, digits and -._~, which equal their decoded form (RFC 3986, 2.3)."""
UNRESOLVED: Final = re.compile(rb"[%\\;#]|/[/.]")
"""A path without a match is already normalized, and every upstream reads it in the same way."""
AMBIGUOUS: Final = re.compile(rb"[\\;#]|%(?:2[Ff]|5[Cc])|" + UNRESERVED.pattern)
"""What can stay in a normalized path, although upstreams differ in how they read it.

An encoded letter stays if decoding has produced it: `%%36%31` becomes `%61`.
"""
READINGS_MAX: Final = 64
READINGS_MAX_BYTES: Final = 128 << 10
_OTHER_SLASH: Final = re.compile(rb"(?i)%2f|%5c|\\")
_PARAMETERS: Final = re.compile(rb";[^/]*")
_PARENT_SEGMENT: Final = re.compile(rb"/\.\.(?:[/;#]|\Z)")
_SLASHES: Final = re.compile(rb"//+")
_AUTHORITY: Final = re.compile(rb"\A//+[^/]*/?")
_OPTIONAL_ESCAPE: Final = re.compile(
    rb"(?!%b|%%2[Ff])%%(?P<code>[0-9A-Fa-f]{2})" % UNRESERVED.pattern
)
"""An escape that normalization keeps, and that does not stand for a slash."""
_ONE_CHARACTER: Final = re.compile(_OPTIONAL_ESCAPE.pattern + rb"|[\0-\xff]")


def normalize_host(header: bytes) -> bytes:
    """Return the name in a Host header, in lowercase and without port or trailing dot."""
    host = header.lower()
    if host[:1] == b"[":
        address, bracket, _ = host.partition(b"]")
        return address + bracket
    return host.partition(b":")[0].removesuffix(b".")


def target_path(target: bytes) -> bytes:
    """Return the normalized path of an origin-form target, without the query."""
    return normalize_path(target.partition(b"?")[0])


def normalize_path(path: bytes) -> bytes:
    """Decode unreserved characters, merge slashes and remove dot segments."""
    if UNRESOLVED.search(path) is None:
        return path
    return _without_dots(_slashes_merged(_unreserved_decoded(path)))


def match_form(path: bytes) -> bytes:
    """Return a path as routes compare it: `/a%7Cb` equals `/a|b`, but `%2F` is not a slash."""
    return _OPTIONAL_ESCAPE.sub(lambda found: bytes([int(found["code"], 16)]), path)


def caseless(path: bytes) -> bytes:
    """Return a path as an upstream that ignores case compares it."""
    if b"%" not in path and path.isascii():
        return path.lower()
    text = match_form(path).decode(errors="surrogateescape")
    return text.casefold().encode(errors="surrogateescape")


def encoded_form(path: bytes) -> bytes:
    """Return a path in match form with the escapes that RFC 3986 requires."""
    return quote_from_bytes(path, safe="/!$&'()*+,;=:@%").encode()


def after_prefix(path: bytes, prefix: bytes) -> bytes | None:
    """Return what follows `prefix` in `path`, or None. They are compared in match form."""
    if path.startswith(prefix):
        return path[len(prefix) :]
    wanted = match_form(prefix)
    if not match_form(path).startswith(wanted):
        return None
    characters = _ONE_CHARACTER.finditer(path)
    end = 0
    for _ in wanted:
        end = next(characters).end()
    return path[end:]


def readings(path: bytes) -> set[bytes] | None:
    """Return the paths that different upstreams could take `path` for.

    Servers differ in which of these steps they take. Return None if there are too many readings, or
    too long ones, to check them without delaying other requests.
    """
    steps: list[Callable[[bytes], bytes]] = [
        _without_fragment,
        _without_parameters,
        _unreserved_decoded,
        lambda one: one.replace(b"\\", b"/"),
        lambda one: _AUTHORITY.sub(b"/", one),  # as if the path were a relative URL
        _slashes_decoded,
        _without_parameters,
        _slashes_merged,
        _without_dots,
        _slashes_merged,
    ]
    found = {path}
    for step in steps:
        found.update([step(one) for one in found])
        if len(found) > READINGS_MAX or len(found) * len(path) > READINGS_MAX_BYTES:
            return None
    return found


def has_parent_segment(path: bytes) -> bool:
    """Return whether some upstream would find a `..` segment in the path."""
    if UNRESOLVED.search(path) is None:
        return False
    return _PARENT_SEGMENT.search(_slashes_decoded(_unreserved_decoded(path))) is not None


def _without_fragment(path: bytes) -> bytes:
    return path.partition(b"#")[0]


def _without_parameters(path: bytes) -> bytes:
    """Java servers read `/a;x/b` as `/a/b`."""
    return _PARAMETERS.sub(b"", path)


def _unreserved_decoded(path: bytes) -> bytes:
    return UNRESERVED.sub(_character, path)


def _slashes_decoded(path: bytes) -> bytes:
    return _OTHER_SLASH.sub(b"/", path)


def _slashes_merged(path: bytes) -> bytes:
    return _SLASHES.sub(b"/", path)


def _character(code: re.Match[bytes]) -> bytes:
    return bytes([int(code[1], 16)])


def _without_dots(path: bytes) -> bytes:
    """Resolve `.` and `..`, which never lead above the root (RFC 3986, 5.2.4)."""
    if b"/." not in path:
        return path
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
