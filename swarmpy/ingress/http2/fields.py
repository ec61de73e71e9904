"""Converts between HTTP/2 header fields and the HTTP/1.1 lines that routes and filters use."""

from collections.abc import Iterable
from functools import lru_cache
from http import HTTPStatus
from typing import Final

from swarmpy.core.routes import refusals
from swarmpy.core.routes.errors import RefusedRequest
from swarmpy.core.routes.refusals import HTTP2_HEAD_MAX_BYTES
from swarmpy.ingress.http1.body import CHUNKED
from swarmpy.ingress.http1.response import CACHE_SIZE, CACHED_HEAD_MAX_BYTES, ResponseHead

type Field = tuple[bytes, bytes]

_HOP_BY_HOP: Final = frozenset(
    {b"connection", b"keep-alive", b"proxy-connection", b"te", b"transfer-encoding", b"upgrade"}
)
CHUNKED_LINE: Final = b"Transfer-Encoding: chunked"
_PHRASES: Final = {b"%d" % status.value: status.phrase.encode() for status in HTTPStatus}
"""HTTP/2 has no reason phrase, but some HTTP/1.1 clients need one."""


def request_from_fields(fields: Iterable[Field], *, has_body: bool) -> tuple[bytes, bytes]:
    """Return "METHOD PATH" and the header lines. A body without a length becomes chunked.

    Names get their usual capitals, because some applications look them up by case.
    Raises RefusedRequest.
    """
    pseudo: dict[bytes, bytes] = {}
    lines: list[bytes] = []
    cookies: list[bytes] = []
    host, has_length = b"", False
    for name, value in fields:
        if name[:1] == b":":
            pseudo[name] = value
        elif name == b"cookie":
            cookies.append(value)  # RFC 9113, 8.2.3: only HTTP/2 may split cookies
        elif name == b"host":
            host = value
        else:
            has_length = has_length or name == b"content-length"
            lines.append(name.title() + b": " + value)
    if cookies:
        lines.append(b"Cookie: " + b"; ".join(cookies))
    if has_body and not has_length:
        lines.append(CHUNKED_LINE)
    lines.append(b"Host: " + pseudo.get(b":authority", host))
    try:
        request_line = pseudo[b":method"] + b" " + pseudo[b":path"]
    except KeyError:  # only CONNECT may lack a path
        raise RefusedRequest(refusals.METHOD) from None
    block = b"\r\n".join(lines)
    if len(request_line) + len(block) > HTTP2_HEAD_MAX_BYTES:
        raise RefusedRequest(refusals.HEAD_SIZE)
    return request_line, block


def lines_to_fields(lines: bytes) -> tuple[Field, ...]:
    """Convert CRLF-terminated header lines to fields, without the hop-by-hop headers."""
    fields = []
    for line in lines[:-2].split(b"\r\n"):
        name, _, value = line.partition(b":")
        name = name.lower()
        if name and name not in _HOP_BY_HOP:
            fields.append((name, value.strip(b" \t")))
    return tuple(fields)


def response_to_fields(head: bytes) -> tuple[Field, ...]:
    """Convert a response head to fields, including `:status`."""
    return _recent_fields(head) if len(head) <= CACHED_HEAD_MAX_BYTES else _response_fields(head)


def _response_fields(head: bytes) -> tuple[Field, ...]:
    return ((b":status", head[9:12]), *lines_to_fields(head.partition(b"\r\n")[2]))


_recent_fields: Final = lru_cache(CACHE_SIZE)(_response_fields)


def request_to_fields(request_line: bytes, lines: bytes, scheme: bytes) -> tuple[list[Field], int]:
    """Convert a request line and headers to fields, and return them with the body length.

    The length is a number of bytes or CHUNKED, as in `ResponseHead.length`.
    """
    method, path, _ = request_line.split(b" ")
    length = CHUNKED if b"\ntransfer-encoding:" in b"\n" + lines.lower() else 0
    authority = b""
    fields = []
    for name, value in lines_to_fields(lines + b"\r\n"):
        if name == b"host":
            authority = value
            continue
        if name == b"content-length":
            length = int(value)
        fields.append((name, value))
    pseudo = [
        (b":method", method),
        (b":scheme", scheme),
        (b":path", path),
        (b":authority", authority),
    ]
    # gRPC servers reject requests without "te: trailers".
    return [*pseudo, *fields, (b"te", b"trailers")], length


def response_from_fields(fields: Iterable[Field], *, has_body: bool) -> ResponseHead:
    """Convert fields to an HTTP/1.1 response head. A body without a length becomes chunked."""
    status, length = b"", CHUNKED
    lines = [b""]
    for name, value in fields:
        if name == b":status":
            status = value
            continue
        if name == b"content-length":
            length = int(value)
        lines.append(name + b": " + value)
    lines[0] = b"HTTP/1.1 " + status + b" " + _PHRASES.get(status, b"Unknown")
    if length == CHUNKED and int(status) >= 200:
        lines.append(CHUNKED_LINE if has_body else b"Content-Length: 0")
    head = b"\r\n".join([*lines, b""])
    return ResponseHead(int(status), head, length if has_body else 0, keep_alive=True)
