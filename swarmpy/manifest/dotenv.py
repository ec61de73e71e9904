"""Reads `.env` and `env_file` files: NAME=value lines, quotes, comments.

Source: https://docs.docker.com/compose/how-tos/environment-variables/variable-interpolation/
"""

from __future__ import annotations

import re

from swarmpy.errors import InvalidManifest

_LINE = re.compile(r"(?:export\s+)?([A-Za-z_][A-Za-z0-9_.-]*)\s*(?:=\s*(.*))?")
_LINE_BREAK = re.compile(r"\r\n?|\n")
_AFTER_QUOTE = re.compile(r"\s*(?:(?:#|//).*)?")
_ESCAPES = {"n": "\n", "r": "\r", "t": "\t", '"': '"', "\\": "\\", "$": "$"}


def read_dotenv(text: str, file: str) -> dict[str, str | None]:
    """Return name -> value; None for a bare NAME, which means "as it is outside".

    Raises:
        InvalidManifest: naming the line that is none of these.
    """
    found: dict[str, str | None] = {}
    for number, raw in enumerate(_lines(text), 1):
        line = raw.strip()
        if not line or line.startswith("#"):
            continue
        match = _LINE.fullmatch(line)
        if match is None:
            raise InvalidManifest(f"{file}:{number}:1: expected NAME=value, found {line[:40]!r}")
        found[match[1]] = None if match[2] is None else _value(match[2], file, number)
    return found


def read_raw(text: str, file: str) -> dict[str, str | None]:
    """Return name -> value as it stands, quotes and all; a bare NAME is None.

    Raises:
        InvalidManifest: naming the line that begins with no name.
    """
    found: dict[str, str | None] = {}
    for number, line in enumerate(_lines(text), 1):
        name, equals, value = line.partition("=")
        if not line.strip() or line.startswith("#"):
            continue
        if not name.strip():
            raise InvalidManifest(f"{file}:{number}:1: expected NAME=value, found {line[:40]!r}")
        found[name.strip()] = value if equals else None
    return found


def _lines(text: str) -> list[str]:
    """Split at CR and LF only: `str.splitlines` also splits values at form feeds and U+2028."""
    return _LINE_BREAK.split(text.removeprefix("\ufeff"))


def _value(text: str, file: str, number: int) -> str:
    quote = text[:1]
    if quote not in {'"', "'"}:
        return re.split(r"\s#", text, maxsplit=1)[0].strip()
    end = 1
    while end < len(text) and text[end] != quote:
        end += 2 if quote == '"' and text[end] == "\\" else 1
    if end >= len(text):
        raise InvalidManifest(f"{file}:{number}:1: a {quote} has no end on its line")
    if not _AFTER_QUOTE.fullmatch(text, end + 1):
        raise InvalidManifest(
            f"{file}:{number}:1: unexpected text after the closing {quote}, quote the whole value"
        )
    inner = text[1:end]
    if quote == "'":
        return inner
    return re.sub(r"\\(.)", lambda found: _ESCAPES.get(found[1], found[0]), inner)
