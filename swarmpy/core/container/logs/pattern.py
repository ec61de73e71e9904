"""Finds the fixed text of `--grep` in log lines.

Case is ignored unless the text has a capital letter, as with `journalctl --grep`. Color codes
between its words are ignored too. RE2 does this in linear time and bounded memory.
"""

import re
from collections.abc import Iterable, Iterator
from typing import Final

import re2

from swarmpy.errors import InvalidInput
from swarmpy.pb.dispatcher_pb2 import LogLine

LENGTH_MAX: Final = 1024
_COLOR_CODES: Final = rb"(?:\x1b\[[\d;:]*m)*"


class LogPattern:
    """Finds matching lines. Several threads may use it."""

    def __init__(self, text: str) -> None:
        """Raises InvalidInput if the text is too long or has several lines."""
        if len(text) > LENGTH_MAX or "\n" in text:
            raise InvalidInput(
                f"invalid search text: expected one line of at most {LENGTH_MAX} characters",
                remedy="search for a part of it",
            )
        options = re2.Options()
        options.log_errors = False
        options.case_sensitive = text != text.lower()
        parts = [re2.escape(part.encode()) for part in re.findall(r"\w+|\W", text)]
        self._compiled = re2.compile(_COLOR_CODES.join(parts), options)

    def filter(self, lines: Iterable[LogLine]) -> list[LogLine]:
        """Return the lines that have a match."""
        return [line for line in lines if self._compiled.search(line.data) is not None]

    def find_lines(self, text: bytes) -> Iterator[tuple[int, bytes]]:
        """Yield the index and content of each matching line. Newlines separate the lines."""
        index = position = 0
        while position <= len(text):
            found = self._compiled.search(text, position)
            if found is None:
                return
            start = text.rfind(b"\n", 0, found.start()) + 1
            end = text.find(b"\n", start)
            if end < 0:
                end = len(text)
            index += text.count(b"\n", position, start)
            yield index, text[start:end]
            index, position = index + 1, end + 1
