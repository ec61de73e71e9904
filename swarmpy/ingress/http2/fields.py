"""HTTP/2 fields as header lines, and back: tasks, routes and filters know only the latter."""

from __future__ import annotations

from collections.abc import Iterable
from functools import lru_cache
from typing import Final, TypeAlias

from swarmpy.core.routes.errors import Malformed
from swarmpy.ingress.http1.body import CHUNKED
from swarmpy.ingress.http1.response import RECENT_MAX, AnswerHead

Field: TypeAlias = tuple[bytes, bytes]

_ONE_HOP: Final = frozenset(
    {b"connection", b"keep-alive", b"proxy-connection", b"transfer-encoding", b"upgrade"}
)
CHUNKED_LINE: Final = b"Transfer-Encoding: chunked"


def request_of(fields: Iterable[Field], *, has_body: bool) -> tuple[bytes, bytes]:
    """Return "METHOD PATH" and header lines. A body without a length is chunked.

    Raises Malformed: it names no method, path or host.
    """
    pseudo: dict[bytes, bytes] = {}
    lines: list[bytes] = []
    cookies: list[bytes] = []
    host, has_length = b"", False
    for name, value in fields:
        if name[:1] == b":":
            pseudo[name] = value
        elif name == b"cookie":
            cookies.append(value)  # RFC 9113, 8.2.3: in pieces only here
        elif name == b"host":
            host = value
        else:
            has_length = has_length or name == b"content-length"
            lines.append(name + b": " + value)
    if cookies:
        lines.append(b"cookie: " + b"; ".join(cookies))
    if has_body and not has_length:
        lines.append(CHUNKED_LINE)
    lines.append(b"host: " + pseudo.get(b":authority", host))
    try:
        return pseudo[b":method"] + b" " + pseudo[b":path"], b"\r\n".join(lines)
    except KeyError:
        raise Malformed("a request without a method or a path") from None


@lru_cache(RECENT_MAX)
def fields_of(lines: bytes) -> tuple[Field, ...]:
    """Return header lines, each ended by CR LF, as fields; without what means only HTTP/1.1."""
    fields = []
    for line in lines[:-2].split(b"\r\n"):
        name, _, value = line.partition(b":")
        name = name.lower()
        if name and name not in _ONE_HOP:
            fields.append((name, value.strip(b" \t")))
    return tuple(fields)


@lru_cache(RECENT_MAX)
def response_of(head: bytes) -> tuple[Field, ...]:
    """Return the same of an answer's head, with its status."""
    return ((b":status", head[9:12]), *fields_of(head.partition(b"\r\n")[2]))


def call_of(first: bytes, lines: bytes) -> tuple[list[Field], int]:
    """Return the fields of a request from its first line and headers, and how long its body is.

    That is what `AnswerHead.length` says of an answer: bytes, or CHUNKED.
    """
    method, path, _ = first.split(b" ")
    length = CHUNKED if b"\ntransfer-encoding:" in b"\n" + lines.lower() else 0
    authority = b""
    fields = []
    for name, value in fields_of(lines + b"\r\n"):
        if name == b"host":
            authority = value
            continue
        if name == b"content-length":
            length = int(value)
        fields.append((name, value))
    pseudo = [
        (b":method", method),
        (b":scheme", b"http"),
        (b":path", path),
        (b":authority", authority),
    ]
    # gRPC servers answer nobody who might lose their trailers.
    return [*pseudo, *fields, (b"te", b"trailers")], length


def answer_of(fields: Iterable[Field], *, has_body: bool) -> AnswerHead:
    """Return an answer's head as HTTP/1.1 has it. A body without a length is chunked."""
    status, length = b"", CHUNKED
    lines = [b""]
    for name, value in fields:
        if name == b":status":
            status = value
            continue
        if name == b"content-length":
            length = int(value)
        lines.append(name + b": " + value)
    lines[0] = b"HTTP/1.1 " + status + b" "
    if length == CHUNKED and int(status) >= 200:
        lines.append(CHUNKED_LINE if has_body else b"Content-Length: 0")
    head = b"\r\n".join([*lines, b""])
    return AnswerHead(int(status), head, length if has_body else 0, keeps=True)
