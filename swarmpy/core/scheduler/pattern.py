r"""Regular expressions for `=~` constraints: a subset of Python's syntax with bounded cost.

    host-[0-9]+        (north|south)-.*        a100|h100

Python's engine backtracks, so a pattern is only accepted if an upper bound on its backtracking
paths is small; alternatives and repetitions multiply that bound. Backreferences, lookarounds,
inline flags and most letter escapes are rejected. A text longer than `TEXT_MAX` never matches.

RE2 cannot replace this checker, because it would change the meaning of stored constraints. All of
these patterns are accepted here and match their text (tests/core/scheduler/test_pattern.py):

    pattern          text         RE2
    \w+              zürich       no match: \w, \d and \s are ASCII-only
    istanbul         İstanbul     no match: different case folding
    a{,2}            aa           no match: {,n} is literal text
    a$\s             a + newline  no match: $ does not match before a final newline
    a{0,2000}        aa           rejected: repeat count above 1000
    (a{40}){40}|b    b            rejected: nested repeat counts multiply to more than 1000
    a++              aa           rejected: no possessive quantifiers

Translating these needs a parser at least as large as this one. Possessive quantifiers cannot simply
be dropped either: `a*+a` matches nothing, whereas `a*a` matches "aa".
"""

import re
from functools import lru_cache

from swarmpy.errors import InvalidInput

PATTERN_MAX = 128
TEXT_MAX = 128
"""Length limits in characters. Both are far above the length of a typical label."""
PATHS_MAX = 1_000_000
"""Allows two `*` or `+` in sequence plus some alternatives. Such a match takes milliseconds."""

_CLASSES = "dDwWsS"
_COUNT = re.compile(r"\{([0-9]*)(?:(,)([0-9]*))?\}")


@lru_cache(maxsize=4096)
def compiled(pattern: str) -> re.Pattern[str]:
    """Validate and compile a pattern for use with `matches`.

    Raises:
        InvalidInput: it is too long, too expensive or invalid; the message gives the position.
    """
    if len(pattern) > PATTERN_MAX:
        raise _pattern_error(PATTERN_MAX, f"is longer than {PATTERN_MAX} characters")
    estimator = _CostEstimator(pattern)
    paths = estimator.alternatives()
    if estimator.position < len(pattern):
        raise _pattern_error(estimator.position, "has an unmatched ')'")
    if paths > PATHS_MAX:
        raise _pattern_error(len(pattern), "needs too much backtracking")
    try:
        return re.compile(pattern, re.IGNORECASE)
    except (re.error, OverflowError) as error:
        position = getattr(error, "pos", None)
        raise _pattern_error(
            position or 0, f"is invalid ({getattr(error, 'msg', error)})"
        ) from None


def matches(pattern: str, text: str) -> bool:
    """Return whether the pattern matches the whole text, ignoring case."""
    return len(text) <= TEXT_MAX and compiled(pattern).fullmatch(text) is not None


class _CostEstimator:
    """Computes an upper bound on a pattern's backtracking paths. `re` checks the syntax."""

    def __init__(self, pattern: str) -> None:
        self._pattern = pattern
        self.position = 0

    def alternatives(self) -> int:
        paths = self._sequence()
        while self._peek() == "|":
            self.position += 1
            paths += self._sequence()
        return paths

    def _sequence(self) -> int:
        paths = 1
        while self._peek() not in {"", "|", ")"}:
            # An upper bound, capped just above the limit.
            paths = min(paths * self._repeated(self._atom()), PATHS_MAX + 1)
        return paths

    def _atom(self) -> int:
        """Parse one character, class or group, and return its number of paths."""
        start, character = self.position, self._peek()
        self.position += 1
        if character == "(":
            return self._group(start)
        if character == "[":
            self._class(start)
        elif character == "\\":
            self._escape(start)
        return 1

    def _group(self, start: int) -> int:
        if self._pattern.startswith("?:", self.position):
            self.position += 2
        elif self._peek() == "?":
            raise _pattern_error(start, "has a lookaround, named group or inline flag")
        paths = self.alternatives()
        if self._peek() != ")":
            raise _pattern_error(start, "has an unclosed group")
        self.position += 1
        return paths

    def _class(self, start: int) -> None:
        if self._peek() == "^":
            self.position += 1
        first = self.position
        while self._peek() != "]" or self.position == first:
            character = self._peek()
            if not character:
                raise _pattern_error(start, "has an unclosed character class")
            self.position += 1
            if character == "[" or (character in "-&|~" and self._peek() == character):
                raise _pattern_error(
                    self.position - 1, "has a nested character class or set operation"
                )
            if character == "\\":
                self._escape(self.position - 1)
        self.position += 1

    def _escape(self, start: int) -> None:
        character = self._peek()
        self.position += 1
        if not character or (character.isalnum() and character not in _CLASSES):
            raise _pattern_error(
                start, "has an escape other than \\d, \\w, \\s or escaped punctuation"
            )

    def _repeated(self, paths: int) -> int:
        """Parse an optional quantifier, and return the number of paths of the repeated atom."""
        least, most = self._quantifier()
        if self._peek() in {"?", "+"} and (least, most) != (1, 1):
            self.position += 1
        if paths == 1:
            return most - least + 1
        return min(int(paths ** min(most, 20)) * (most - least + 1), PATHS_MAX + 1)

    def _quantifier(self) -> tuple[int, int]:
        counted = _COUNT.match(self._pattern, self.position)
        if counted is not None:
            self.position = counted.end()
            least, comma, most = counted.groups()
            low = int(least or 0)
            high = int(most) if most else TEXT_MAX if comma else low
            return min(low, high), min(high, TEXT_MAX) if high > low else high
        if self._peek() in {"*", "+", "?"}:
            self.position += 1
            return {"*": (0, TEXT_MAX), "+": (1, TEXT_MAX), "?": (0, 1)}[
                self._pattern[self.position - 1]
            ]
        return 1, 1

    def _peek(self) -> str:
        return self._pattern[self.position : self.position + 1]


def _pattern_error(position: int, problem: str) -> InvalidInput:
    return InvalidInput(
        f"the pattern {problem} at character {position + 1}",
        remedy="use a simpler pattern: letters, '.', [...], '|', '*', '+', '?' and (...)",
    )
