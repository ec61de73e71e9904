"""Regular expressions that anybody may write: matched in linear time, and of bounded size.

RE2 never goes back over a text, so no pattern makes a router slow; what would need going back
(references to groups, `(?=...)`) is refused, and so is what grows too large (`((a{99}){99}){99}`).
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
_OPTIONS.encoding = re2.Options.Encoding.LATIN1  # or what is no UTF-8 would walk around `.*`


class Pattern:
    """A pattern for parts of requests, which are bytes."""

    __slots__ = ("_compiled",)

    def __init__(self, text: str) -> None:
        """Raises InvalidInput: it cannot be read, or would cost too much; the message says why."""
        if len(text) > LENGTH_MAX:
            raise InvalidInput(
                f"the pattern has {len(text)} characters, expected at most {LENGTH_MAX}",
                remedy="write a shorter one",
            )
        try:
            self._compiled = re2.compile(text.encode(), _OPTIONS)
        except re2.error as error:
            why = error.args[0].decode(errors="replace")
            raise InvalidInput(
                f"the pattern {text!r} cannot be used ({why}), expected what RE2 reads",
                remedy="correct it; it may neither look around nor refer back",
            ) from None

    @property
    def groups(self) -> int:
        return int(self._compiled.groups)

    def is_all_of(self, value: bytes) -> bool:
        """Say whether it describes the whole value."""
        return self._compiled.fullmatch(value) is not None

    def replaced(self, value: bytes, replacement: bytes) -> bytes | None:
        r"""Return the value with each find replaced (`\1`: its first group); None: no find."""
        changed, count = self._compiled.subn(replacement, value)
        return changed if count else None
