"""User-supplied regular expressions, matched in linear time and bounded memory.

RE2 does not backtrack, so no pattern can slow a router down. Backreferences, lookaround and
patterns that compile too large (`((a{99}){99}){99}`) are rejected.

Source: https://github.com/google/re2/wiki/Syntax
"""

from __future__ import annotations

from typing import Final

import re2

from swarmpy.errors import InvalidInput

LENGTH_MAX: Final = 1024
MEMORY_MAX_BYTES: Final = 1 << 20

_OPTIONS: Final = re2.Options()
_OPTIONS.max_mem = MEMORY_MAX_BYTES
_OPTIONS.log_errors = False
_OPTIONS.encoding = re2.Options.Encoding.LATIN1  # otherwise invalid UTF-8 would bypass `.*`


class Pattern:
    """A regular expression that matches bytes."""

    __slots__ = ("_compiled",)

    def __init__(self, text: str) -> None:
        """Raises InvalidInput if the pattern is invalid or too large."""
        if len(text) > LENGTH_MAX:
            raise InvalidInput(
                f"the pattern has {len(text)} characters, expected at most {LENGTH_MAX}",
                remedy="shorten it",
            )
        try:
            self._compiled = re2.compile(text.encode(), _OPTIONS)
        except re2.error as error:
            reason = error.args[0].decode(errors="replace")
            raise InvalidInput(
                f"invalid pattern {text!r} ({reason}), expected RE2 syntax",
                remedy="correct it; lookaround and backreferences are not supported",
            ) from None

    @property
    def groups(self) -> int:
        return int(self._compiled.groups)

    def fullmatch(self, value: bytes) -> bool:
        """Return whether the pattern matches the whole value."""
        return self._compiled.fullmatch(value) is not None

    def search(self, value: bytes) -> bool:
        """Return whether the pattern matches any part of the value."""
        return self._compiled.search(value) is not None

    def substitute(self, value: bytes, replacement: bytes) -> bytes | None:
        """Replace every match, expanding group references. Return None if nothing matches."""
        result, end = b"", -1
        for found in self._compiled.finditer(value):
            if found.end() != end:  # as in Go, skip an empty match right after another match
                result += value[max(end, 0) : found.start()] + found.expand(replacement)
                end = found.end()
        return result + value[end:] if end >= 0 else None
