"""The request filters of a route. Each modifies the request or returns a local reply."""

import math
import re
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from swarmpy.core.routes import refusals
from swarmpy.core.routes.filter import Filter, LocalReply, refused
from swarmpy.core.routes.forward_auth import FOLD, ForwardAuthFilter, fold
from swarmpy.core.routes.headers import remove_headers
from swarmpy.core.routes.passwords import BasicAuthFilter
from swarmpy.core.routes.pattern import Pattern
from swarmpy.core.routes.ranges import AddressRanges
from swarmpy.core.routes.rate_limit import RateLimit
from swarmpy.core.routes.request import Request
from swarmpy.core.routes.url import after_prefix, has_parent_segment
from swarmpy.errors import InvalidInput
from swarmpy.pb.http_pb2 import Cors, HeaderChange, HttpFilter, PathRewrite, Redirect
from swarmpy.pb.http_pb2 import RateLimit as RateLimitSpec

_DOT_SEGMENT: Final = re.compile(rb"(?i)/(?:\.|%2e){1,2}(?:[/\\;#]|%2f|%5c|$)")
_UNTRUSTED_PROXY: Final = (
    b"Redirecting to HTTPS. X-Forwarded-Proto from %b was ignored.\n"
    b"If this redirect repeats and that is your proxy, run: "
    b"swarmpy cluster update --trusted-proxy CIDR\n"
)
_ORIGIN: Final = re.compile(rb"(?im)^origin:[ \t]*([!-~]+)")
_FIRST_LABEL: Final = re.compile(rb"://[a-z0-9-]+\.")
_REPLACED_PATH: Final = frozenset({b"x-replaced-path"})


class PathFilter(Filter):
    """A filter that changes the path."""

    __slots__ = ()

    def rewrite(self, path: bytes, matched: bytes) -> bytes | None:
        """Return the new path, or None if it stays. `matched` is as in `Request`."""
        raise NotImplementedError


class PrefixFilter(PathFilter):
    """Replaces a path prefix."""

    __slots__ = ("_new", "_old")

    def __init__(self, old: str | None, new: str) -> None:
        """If `old` is None, the path that the route matched is replaced."""
        self._old = None if old is None else old.rstrip("/").encode()
        self._new = new.rstrip("/").encode()

    def rewrite(self, path: bytes, matched: bytes) -> bytes | None:
        old = matched.rstrip(b"/") if self._old is None else self._old
        rest = after_prefix(path, old)
        if rest is None:
            return None
        return self._new + (rest if rest[:1] == b"/" else b"/" + rest)

    def apply(self, request: Request, now: float) -> LocalReply | None:
        path = self.rewrite(request.path, request.matched)
        if path is None:
            return None
        if has_parent_segment(path):  # a text prefix /api also matches /api../x
            return refused(refusals.AMBIGUOUS_PATH)
        request.prefix += request.matched.rstrip(b"/") if self._old is None else self._old
        request.path = path
        return None


class PathRewriteFilter(PathFilter):
    """Rewrites the path with a regular expression, like Traefik's replacePathRegex."""

    __slots__ = ("_pattern", "_replacement")

    def __init__(self, spec: PathRewrite) -> None:
        self._pattern = Pattern(spec.regex)
        self._replacement = _references(spec.replacement, self._pattern.groups)

    def rewrite(self, path: bytes, matched: bytes) -> bytes | None:
        new = self._pattern.substitute(path, self._replacement)
        return new if new is None or new.startswith(b"/") else b"/" + new

    def apply(self, request: Request, now: float) -> LocalReply | None:
        path = self.rewrite(request.path, request.matched)
        if path is None:
            return None
        if _DOT_SEGMENT.search(path):  # /api../x must not become /v1/../x and escape /v1
            return refused(refusals.AMBIGUOUS_PATH)
        lines = remove_headers(request.lines, _REPLACED_PATH)
        request.lines = lines + b"\r\nX-Replaced-Path: " + request.path
        request.path = path
        return None


class RedirectFilter(Filter):
    """Redirects the client to another URL."""

    __slots__ = ("_is_own_port", "_is_permanent", "_pattern", "_port", "_replacement", "_scheme")

    def __init__(self, spec: Redirect, *, is_own_port: bool = False) -> None:
        """With `is_own_port`, the port is this node's, which the clients of a proxy do not use."""
        self._is_own_port = is_own_port
        self._scheme = spec.scheme.encode()
        self._port = b":%d" % spec.port if spec.port else b""
        self._pattern = Pattern(spec.regex) if spec.regex else None
        self._replacement = _references(
            spec.replacement, self._pattern.groups if self._pattern else 0
        )
        self._is_permanent = spec.permanent

    def apply(self, request: Request, now: float) -> LocalReply | None:
        text = b""
        if self._pattern is not None:
            url = self._pattern.substitute(request.url, self._replacement)
            if url is None or url == request.url:
                return None
        else:
            url = request.url
            if url.startswith(self._scheme + b":"):
                return None
            hop, forwarded = request.headers.hop, request.forwarded
            port = b"" if self._is_own_port and forwarded.is_proxied else self._port
            url = self._scheme + b"://" + hop.host + port + request.path + request.query
            if hop.forwarded_proto == self._scheme == b"https" and not forwarded.is_proxied:
                text = _UNTRUSTED_PROXY % forwarded.client.encode()
        return LocalReply(self._status(request.method), b"Location: " + url + b"\r\n", text)

    def _status(self, method: bytes) -> int:
        """Return a redirect status that preserves the method and body."""
        if method in {b"GET", b"HEAD"}:
            return 301 if self._is_permanent else 302
        return 308 if self._is_permanent else 307


class HeaderFilter(Filter):
    """Sets and removes request and response headers."""

    __slots__ = ("_lines", "_removed", "_response_lines", "_response_removed")

    def __init__(self, spec: HeaderChange) -> None:
        self._removed = frozenset([fold(name) for name in _names(spec.request)])
        self._lines = _lines(spec.request)
        self._response_removed = _names(spec.response)
        self._response_lines = _lines(spec.response)

    def apply(self, request: Request, now: float) -> LocalReply | None:
        if self._removed:
            lines = request.lines.split(b"\r\n")
            kept = b"\r\n".join(
                [
                    one
                    for one in lines
                    if one.partition(b":")[0].translate(FOLD) not in self._removed
                ]
            )
            request.lines = kept + b"\r\n" + self._lines[:-2] if self._lines else kept
        request.response_removed |= self._response_removed
        request.response_lines += self._response_lines
        return None


class CorsFilter(Filter):
    """Adds CORS headers for the allowed origins, and responds to their preflight requests."""

    __slots__ = ("_lines", "_origins", "_removed")

    def __init__(self, spec: Cors) -> None:
        self._origins = frozenset([one.lower().encode() for one in spec.origins])
        self._removed = _names(spec.headers) | {b"access-control-allow-origin"}
        self._lines = _lines(spec.headers)

    def apply(self, request: Request, now: float) -> LocalReply | None:
        found, origin = _ORIGIN.search(request.lines), b"*"
        if origin not in self._origins:
            request.response_lines += b"Vary: Origin\r\n"
            origin = found[1].lower() if found else b""
            if self._origins.isdisjoint((origin, _FIRST_LABEL.sub(b"://*.", origin))):
                return None
        lines = b"Access-Control-Allow-Origin: " + origin + b"\r\n" + self._lines
        request.response_removed |= self._removed
        request.response_lines += lines
        return LocalReply(200, lines) if found and request.method == b"OPTIONS" else None


class RateLimitFilter(Filter):
    """Limits the request rate of each client."""

    __slots__ = ("_limit",)

    def __init__(self, spec: RateLimitSpec) -> None:
        self._limit = RateLimit(spec.average / (spec.period_s or 1.0), spec.burst)

    def apply(self, request: Request, now: float) -> LocalReply | None:
        wait_s = self._limit.wait_s(request.forwarded.client, now)
        if not wait_s:
            return None
        return refused(refusals.RATE_LIMIT, b"Retry-After: %d\r\n" % math.ceil(wait_s))


class IpAllowListFilter(Filter):
    """Allows only clients in the given address ranges."""

    __slots__ = ("_ranges",)

    def __init__(self, ranges: Iterable[str]) -> None:
        self._ranges = AddressRanges(ranges)

    def apply(self, request: Request, now: float) -> LocalReply | None:
        return (
            None if self._ranges.contains(request.forwarded.client) else refused(refusals.ADDRESS)
        )


class DirectResponseFilter(Filter):
    """Responds to every request with a fixed text."""

    __slots__ = ("_text",)

    def __init__(self, text: str) -> None:
        self._text = text.encode()

    def apply(self, request: Request, now: float) -> LocalReply | None:
        return LocalReply(200, text=self._text)


def build_filter(spec: HttpFilter) -> Filter:
    """Build the filter for a spec. Raises InvalidInput."""
    which = spec.WhichOneof("filter")
    if which is None:
        raise InvalidInput("filter has no known type", remedy="set its type or remove it")
    return _FILTERS[which](spec)


def _names(changes: Mapping[str, str]) -> frozenset[bytes]:
    return frozenset(name.lower().encode() for name in changes)


def _lines(changes: Mapping[str, str]) -> bytes:
    """Return CRLF-terminated lines for the headers that have a value."""
    lines = []
    for name, value in sorted(changes.items()):
        line = f"{name}: {value}"
        if not line.isprintable():
            raise InvalidInput(
                f"invalid header {line!r}, expected a single line of text",
                remedy="remove the unprintable characters",
            )
        if value:
            lines.append(line.encode() + b"\r\n")
    return b"".join(lines)


def _references(replacement: str, groups: int) -> bytes:
    """Convert $1 and ${1} to RE2 syntax. As in Go, a missing group expands to nothing."""

    def written(found: re.Match[str]) -> str:
        number = int(found[1] or found[2])
        return rf"\g<{number}>" if number <= groups else ""

    text = replacement.replace("\\", r"\\")
    return re.sub(r"\$(?:(\d)|\{(\d)\})", written, text).encode()


_FILTERS: Final[Mapping[str, Callable[[HttpFilter], Filter]]] = {
    "strip_prefix": lambda spec: PrefixFilter(spec.strip_prefix, ""),
    "add_prefix": lambda spec: PrefixFilter("", spec.add_prefix),
    "replace_prefix": lambda spec: PrefixFilter(None, spec.replace_prefix),
    "rewrite_path": lambda spec: PathRewriteFilter(spec.rewrite_path),
    "redirect": lambda spec: RedirectFilter(spec.redirect),
    "headers": lambda spec: HeaderFilter(spec.headers),
    "basic_auth": lambda spec: BasicAuthFilter(spec.basic_auth),
    "forward_auth": lambda spec: ForwardAuthFilter(spec.forward_auth),
    "rate_limit": lambda spec: RateLimitFilter(spec.rate_limit),
    "ip_allow_list": lambda spec: IpAllowListFilter(spec.ip_allow_list.ranges),
}
