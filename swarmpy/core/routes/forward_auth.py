"""Forward authentication: a separate service decides whether each request may pass.

The service gets a GET request with the client's headers. A 2xx status admits the request, and any
other response goes to the client. This is the protocol of Traefik's forwardAuth, which Authelia,
Authentik and oauth2-proxy implement. `ingress/worker/auth_request.py` does the I/O.
"""

import re
from collections.abc import Iterable
from typing import Final
from urllib.parse import quote_from_bytes, urljoin

from swarmpy.core.routes.auth_address import ALL_COOKIES, AuthAddress
from swarmpy.core.routes.filter import Filter, LocalReply
from swarmpy.core.routes.pattern import Pattern
from swarmpy.core.routes.request import Request
from swarmpy.core.routes.url import normalize_path
from swarmpy.pb.http_pb2 import ForwardAuth

_HOP_BY_HOP: Final = frozenset(
    {
        b"connection", b"content-length", b"expect", b"host", b"keep-alive", b"proxy-connection",
        b"te", b"trailer", b"transfer-encoding", b"upgrade",
    }
)  # fmt: skip
RESERVED_HEADERS: Final = _HOP_BY_HOP | {
    b"forwarded", b"x-forwarded-for", b"x-forwarded-host", b"x-forwarded-port",
    b"x-forwarded-prefix", b"x-forwarded-proto", b"x-real-ip", b"x-request-id",
}  # fmt: skip
"""These frame the request or are set by the router, so the service cannot replace them."""
_NOT_SENT: Final = RESERVED_HEADERS | {
    b"x-forwarded-method", b"x-forwarded-uri", b"x-original-method", b"x-original-uri",
    b"x-original-url",
}  # fmt: skip
"""The service learns from these what was requested, so the client must not supply them."""
FOLD: Final = bytes(c if chr(c).isalnum() else ord("-") for c in range(256)).lower()
VARIABLES: Final = ("escaped_request_uri", "host", "http_host", "request_uri", "scheme")
"""What a sign-in URL can contain after a `$`, as in ingress-nginx."""
_VARIABLE: Final = re.compile(rb"\$([a-z_]+)")


def fold(name: bytes) -> bytes:
    """Return a header name as CGI and PHP compare it: Remote_User is Remote-User."""
    return name.translate(FOLD)


class AuthRequired(LocalReply):
    """Not a response: the request must wait for the decision of `auth`'s service."""

    __slots__ = ("auth",)

    def __init__(self, auth: ForwardAuthFilter) -> None:
        super().__init__(503)
        self.auth = auth


class ForwardAuthFilter(Filter):
    """Builds the request to the service, and applies its response."""

    __slots__ = ("_cookies", "_identity", "_pattern", "_sent", "_spec", "_start", "address")

    def __init__(self, spec: ForwardAuth) -> None:
        """Raises InvalidInput."""
        self.address = address = AuthAddress(spec.address)
        self._spec = ForwardAuth()
        self._spec.CopyFrom(spec)
        self._start = f"GET {address.target} HTTP/1.1\r\nHost: {address.authority}\r\n".encode()
        self._sent = _folded(spec.request_headers)
        self._identity = _folded(spec.response_headers)
        pattern = spec.response_headers_regex
        self._pattern = Pattern(f"(?i){pattern}") if pattern else None
        self._cookies = frozenset([name.encode() for name in spec.response_cookies])

    def apply(self, request: Request, now: float) -> LocalReply | None:
        return AuthRequired(self)

    def head(self, request: Request, request_id: bytes) -> bytes:
        """Return the complete request for the service."""
        lines = [self._start]
        for line in request.lines.split(b"\r\n"):
            name = fold(line.partition(b":")[0])
            if name not in _NOT_SENT and (not self._sent or name in self._sent):
                lines.append(line + b"\r\n")
        uri, method = _uri(request), request.method
        return b"".join(lines) + (
            b"%bX-Forwarded-Method: %b\r\nX-Forwarded-Uri: %b\r\nX-Original-Method: %b\r\n"
            b"X-Original-URL: %b\r\nX-Request-Id: %b\r\n\r\n"
        ) % (
            request.forwarded.lines(request.headers.hop.authority),
            method,
            uri,
            method,
            request.origin + uri,
            request_id,
        )

    def admit(self, request: Request, head: bytes) -> None:
        """Replace the client's identity headers with those in the head of a 2xx response."""
        lines = [line for line in request.lines.split(b"\r\n") if not self._is_identity(line)]
        for line in _header_lines(head):
            name, _, value = line.partition(b":")
            if self._is_identity(line):
                lines.append(line)
            if name.lower() == b"set-cookie" and self._is_passed_on(value):
                request.response_lines += line + b"\r\n"
        request.lines = b"\r\n".join(lines)

    def _is_identity(self, line: bytes) -> bool:
        name = line.partition(b":")[0]
        folded = fold(name)
        if folded in RESERVED_HEADERS:
            return False
        if self._pattern is not None and (
            self._pattern.search(name) or self._pattern.search(folded)
        ):
            return True
        return folded in self._identity

    def _is_passed_on(self, cookie: bytes) -> bool:
        name = cookie.partition(b"=")[0].strip(b" \t")
        return name in self._cookies or ALL_COOKIES.encode() in self._cookies

    def denial_lines(self, head: bytes) -> bytes:
        """Return the CRLF-terminated headers of a response for the client, without its framing."""
        lines = []
        for line in _header_lines(head):
            name, _, value = line.partition(b":")
            if name.lower() == b"location" and not self._spec.service:
                lines.append(b"Location: %b\r\n" % self._absolute(value.strip(b" \t")))
            elif name.lower() not in _HOP_BY_HOP:
                lines.append(line + b"\r\n")
        return b"".join(lines)

    def _absolute(self, location: bytes) -> bytes:
        """Resolve a relative redirect of an outside service, which refers to its own host."""
        try:
            return urljoin(self._spec.address, location.decode()).encode()
        except ValueError:
            return location

    def sign_in(self, request: Request, head: bytes) -> LocalReply | None:
        """Return the redirect that replaces a 401 response, if there is a sign-in URL."""
        if not self._spec.sign_in_url:
            return None
        uri, hop = _uri(request), request.headers.hop
        values = {
            b"escaped_request_uri": _escaped(uri),
            b"host": hop.host,
            b"http_host": hop.authority,
            b"request_uri": uri,
            b"scheme": b"https" if request.forwarded.is_tls else b"http",
        }
        template = self._spec.sign_in_url.encode()
        url = _VARIABLE.sub(lambda found: values.get(found[1], found[0]), template)
        if b"?rd=" not in template and b"&rd=" not in template:
            url += (b"&rd=" if b"?" in template else b"?rd=") + _escaped(request.origin + uri)
        cookies = [one for one in _header_lines(head) if one.lower().startswith(b"set-cookie:")]
        return LocalReply(302, b"\r\n".join([b"Location: " + url, *cookies, b""]))


def _folded(names: Iterable[str]) -> frozenset[bytes]:
    return frozenset([fold(name.encode()) for name in names])


def _uri(request: Request) -> bytes:
    """The service's access rules see the normalized path, even if the route preserves it."""
    return normalize_path(request.path) + request.query


def _escaped(text: bytes) -> bytes:
    return quote_from_bytes(text, safe="").encode()


def _header_lines(head: bytes) -> list[bytes]:
    """Return the headers of a response head."""
    return head.split(b"\r\n")[1:-1]
