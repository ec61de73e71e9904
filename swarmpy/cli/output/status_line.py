"""The one line of progress at the bottom of a terminal, which leaves nothing behind.

All output of the CLI goes through `STATUS_LINE.write_above`. So a message from any thread replaces
the line, and the line never replaces a message or a question.
"""

import os
import sys
import threading
import unicodedata
from contextlib import suppress
from typing import TextIO

CLEAR_LINE = "\r\x1b[K"
DEFAULT_COLUMNS = 80
SPARE_COLUMNS = 3
"""The terminal echoes Ctrl-C as ^C. A line that has wrapped can no longer be erased."""


class StatusLine:
    """A line on stderr. Only `write_above` may be used if stderr is not a terminal."""

    def __init__(self) -> None:
        self._lock = threading.RLock()
        self._shown = ""
        self._is_row_in_use = False

    def show(self, text: str) -> None:
        """Replace the line with printable text. Nothing happens while a row is unfinished."""
        text = _truncate(text, _columns() - SPARE_COLUMNS)
        with self._lock:
            if not self._is_row_in_use:
                self._draw(text)

    def clear(self) -> None:
        with self._lock:
            self._draw("")

    def write_above(self, text: str, stream: TextIO) -> None:
        """Erase the line, and write and flush the text. The next `show` draws the line below it."""
        with self._lock:
            self._draw("")
            stream.write(text)
            stream.flush()
            if text and stream is sys.stderr:
                self._is_row_in_use = not text.endswith("\n")

    def _draw(self, text: str) -> None:
        if text != self._shown:
            self._shown = text
            sys.stderr.write(CLEAR_LINE + text)
            sys.stderr.flush()


STATUS_LINE = StatusLine()


def _columns() -> int:
    with suppress(OSError, ValueError):
        return os.get_terminal_size(sys.stderr.fileno()).columns or DEFAULT_COLUMNS
    return DEFAULT_COLUMNS


def _truncate(text: str, columns: int) -> str:
    """Return the start of the text that fits. A character of uncertain width counts as wide."""
    used = 0
    for index, char in enumerate(text):
        is_narrow = unicodedata.east_asian_width(char) in {"Na", "N", "H"}
        used += 1 if is_narrow else 2
        if used > columns:
            return text[:index]
    return text
