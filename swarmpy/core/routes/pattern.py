"""User-supplied regular expressions, matched in linear time and bounded memory.

RE2 does not backtrack, so no pattern can slow a router down. Backreferences, lookaround and
patterns that compile too large (`((a{99}){99}){99}`) are rejected.

Source: https://github.com/google/re2/wiki/Syntax
"""

from importlib.util import find_spec
from typing import Final

from swarmpy.errors import InvalidInput

LENGTH_MAX: Final = 1024
MEMORY_MAX_BYTES: Final = 1 << 20

HAS_RE2: Final = find_spec("re2") is not None
"""Every node has it. A client without it matches nothing, and leaves the syntax to the managers."""
if HAS_RE2:
    import re2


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
        if not HAS_RE2:
            return
        options = re2.Options()
        options.max_mem = MEMORY_MAX_BYTES
        options.log_errors = False
        options.encoding = re2.Options.Encoding.LATIN1  # otherwise invalid UTF-8 would bypass `.*`
        try:
            self._compiled = re2.compile(text.encode(), options)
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
