"""Rewrites an untidy response head, so that every client reads it as the router does."""

import re
from typing import Final

from swarmpy.core.routes.errors import MalformedMessage
from swarmpy.core.routes.headers import TOKEN, VALUE, is_number
from swarmpy.ingress.http1.head import split_lines, unfold
from swarmpy.ingress.http1.response import ResponseHead, parse_response_head

_STATUS_LINE: Final = re.compile(rb"(?i)HTTP/[0-9]\.[0-9] +([1-9][0-9][0-9](?: .*)?)")
_CONTROLS_TO_SPACES: Final = bytes(c if c in VALUE else 32 for c in range(256))
_TLS_ALERT: Final = b"\x15\x03"


def check_start(data: bytes) -> None:
    """Raise MalformedMessage if no response can start with `data`."""
    if data.startswith(_TLS_ALERT):
        raise MalformedMessage("it expects TLS; set protocol: https on the route")
    if not b"http/".startswith(data[:5].lower()):
        raise MalformedMessage("invalid response status line")


def repaired_head(head: bytes, *, has_body: bool) -> tuple[ResponseHead, bytes]:
    """Return a whole head in parsed and in tidy form. Raises MalformedMessage.

    The connection of an untidy response is not reused, because the task may disagree on its end.
    """
    response = parse_response_head(head[:-2], has_body=has_body)
    if response is not None:
        return response, head
    status_line, *received = split_lines(head)
    found = _STATUS_LINE.fullmatch(status_line.translate(_CONTROLS_TO_SPACES))
    if found is None:
        raise MalformedMessage("invalid response status line")
    lines = _with_one_framing(_valid_headers(unfold(received)), int(found[1][:3]))
    tidy = b"\r\n".join([b"HTTP/1.1 " + found[1], *lines, b""])
    response = parse_response_head(tidy, has_body=has_body)
    assert response is not None
    response.keep_alive = False
    response.has_repaired_headers = lines != received
    return response, tidy + b"\r\n"


def _valid_headers(lines: list[bytes]) -> list[bytes]:
    """Drop the lines without a valid name, and replace control characters in the others."""
    headers = []
    for line in lines:
        name, colon, value = line.partition(b":")
        name = name.rstrip(b" \t")
        if colon and name and not name.translate(None, TOKEN):
            headers.append(name + b":" + value.translate(_CONTROLS_TO_SPACES))
    return headers


def _with_one_framing(lines: list[bytes], status: int) -> list[bytes]:
    """Keep at most one framing header. Chunks override a length (RFC 9112, 6.3)."""
    others: list[bytes] = []
    framing: list[bytes] = []
    lengths: set[bytes] = set()
    codings: set[bytes] = set()
    for line in lines:
        name, _, value = line.lower().partition(b":")
        if name not in {b"content-length", b"transfer-encoding"}:
            others.append(line)
            continue
        framing.append(line)
        values = lengths if name == b"content-length" else codings
        values.update([one.strip(b" \t") for one in value.split(b",")])
    if status < 200 or status == 204:
        return others
    wanted = _framing_lines(lengths - {b""}, codings - {b"", b"identity"})
    is_unchanged = [one.lower() for one in framing] == [one.lower() for one in wanted]
    return lines if is_unchanged else others + wanted


def _framing_lines(lengths: set[bytes], codings: set[bytes]) -> list[bytes]:
    if codings == {b"chunked"}:
        return [b"Transfer-Encoding: chunked"]
    if codings:
        raise MalformedMessage("the response's Transfer-Encoding is not chunked")
    if len(lengths) > 1:
        raise MalformedMessage("the response has different lengths")
    if not all(is_number(length) for length in lengths):
        raise MalformedMessage("invalid Content-Length in the response")
    return [b"Content-Length: " + length for length in lengths]
