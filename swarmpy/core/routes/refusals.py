"""The reasons for which the router does not forward a request.

A reason is shown on the error page, so it never contains a part of the request.
"""

from typing import Final

HEAD_MAX_BYTES: Final = 1 << 20
HTTP2_HEAD_MAX_BYTES: Final = 128 << 10
"""Lower, because header compression lets a few bytes stand for a large head."""
FIELDS_MAX: Final = 16_384


class Refusal:
    """A reason. Logs and metrics have its code, so a released one never changes."""

    __slots__ = ("code", "reason", "status")

    def __init__(self, code: str, status: int, reason: str) -> None:
        """`status` is 0 if the connection ends before a response can be sent."""
        self.code = code
        self.status = status
        self.reason = reason


REFUSALS: Final[dict[str, Refusal]] = {}
"""By code."""


def _register(code: str, status: int, reason: str) -> Refusal:
    REFUSALS[code] = Refusal(code, status, reason)
    return REFUSALS[code]


# --- the connection

PROXY_HEADER: Final = _register(
    "proxy_header", 0, "a connection from --proxy-protocol-from has no valid PROXY header"
)
NO_CERTIFICATE: Final = _register("no_certificate", 0, "no route has a TLS certificate")
TLS_HANDSHAKE: Final = _register(
    "tls_handshake",
    0,
    "the TLS handshake failed: the client rejected the certificate, or offers only obsolete "
    "versions or ciphers",
)
TLS_ON_HTTP_PORT: Final = _register(
    "tls_on_http_port", 400, "this port expects plain HTTP, but the client started TLS"
)
HTTP_ON_TLS_PORT: Final = _register(
    "http_on_tls_port", 400, "this port expects TLS: use a URL that starts with https://"
)
INVALID_HTTP2: Final = _register(
    "invalid_http2", 0, "the client violated HTTP/2, or exceeded a limit of the connection"
)
INVALID_HTTP2_HEADER: Final = _register(
    "invalid_http2_header",
    0,
    "a header is not valid in HTTP/2; the client was told to use HTTP/1.1",
)
SLOW_CLIENT: Final = _register(
    "slow_client", 0, "the router was short of memory or descriptors, and closed a slow connection"
)

# --- the syntax of the request

REQUEST_LINE: Final = _register(
    "request_line", 400, "the request line is not of the form METHOD /path HTTP/1.1"
)
URL_CHARACTER: Final = _register(
    "url_character", 400, "the URL contains a space or a control character: percent-encode it"
)
METHOD: Final = _register("method", 405, "the methods CONNECT and TRACE are not forwarded")
HOST: Final = _register("host", 400, "the Host header is missing, repeated or invalid")
HEADER: Final = _register(
    "header", 400, "a header has an invalid name or contains a control character"
)
HEAD_SIZE: Final = _register(
    "head_size",
    431,
    f"the URL and headers exceed {HEAD_MAX_BYTES >> 20} MiB ({HTTP2_HEAD_MAX_BYTES >> 10} KiB in "
    f"HTTP/2) or {FIELDS_MAX:,} fields; deleting this site's cookies may help",
)
FRAMING: Final = _register(
    "framing",
    400,
    "the length of the body is ambiguous: send one valid Content-Length or Transfer-Encoding",
)
TRANSFER_ENCODING: Final = _register(
    "transfer_encoding", 501, "the only supported Transfer-Encoding is chunked"
)
CHUNK: Final = _register("chunk", 400, "a chunk or a trailer of the body is invalid")
HEAD_TIMEOUT: Final = _register("head_timeout", 408, "the request's headers did not arrive in time")
BODY_TIMEOUT: Final = _register("body_timeout", 408, "the request's body did not arrive in time")

# --- the route

NO_ROUTE: Final = _register("no_route", 404, "no route matches this request")
UNKNOWN_HOST: Final = _register("unknown_host", 421, "no route names this host")
AMBIGUOUS_PATH: Final = _register(
    "ambiguous_path",
    400,
    "the path is ambiguous, and could bypass a restriction: check its case and its last slash, "
    "and remove dot segments, backslashes, semicolons, # and encoded or repeated slashes",
)
ADDRESS: Final = _register("address", 403, "the route does not allow the client's address")
PASSWORD: Final = _register("password", 401, "the route requires a valid user name and password")
RATE_LIMIT: Final = _register("rate_limit", 429, "the client has exceeded the route's rate limit")
BODY_SIZE: Final = _register("body_size", 413, "the body is larger than the route's max_body")
NO_TASK: Final = _register("no_task", 503, "the route's service has no ready task")
OVERLOAD: Final = _register("overload", 503, "too many requests are waiting for this route")
