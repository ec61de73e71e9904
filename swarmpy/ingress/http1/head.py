"""Collects a request or response head that arrives in pieces, or whose lines are untidy."""

import re
from typing import Final

_HEAD_END: Final = re.compile(rb"\n\r?\n")
_LINE_END: Final = re.compile(rb"\r?\n")


class PartialHead:
    """The start of a head. Adding to it costs time in proportion to the new data only."""

    __slots__ = ("_data",)

    def __init__(self) -> None:
        self._data = bytearray()

    @property
    def size(self) -> int:
        return len(self._data)

    def add(self, data: bytes) -> tuple[bytes, bytes] | None:
        """Return the head, with its empty line, and what follows it. None if it is incomplete."""
        start = max(len(self._data) - 2, 0)
        self._data += data
        found = _HEAD_END.search(self._data, start)
        if found is None:
            return None
        return bytes(self._data[: found.end()]), bytes(self._data[found.end() :])


def split_lines(head: bytes) -> list[bytes]:
    """Return the lines of a whole head. Each may end in CRLF or a bare LF (RFC 9112, 2.2)."""
    return _LINE_END.split(head)[:-2]


def unfold(lines: list[bytes]) -> list[bytes]:
    """Join each header line that starts with white space to the previous one (RFC 9112, 5.2)."""
    headers: list[list[bytes]] = []
    for line in lines:
        if headers and line[:1] in {b" ", b"\t"}:
            headers[-1].append(line.strip(b" \t"))
        else:
            headers.append([line])
    return [b" ".join(parts) for parts in headers]
