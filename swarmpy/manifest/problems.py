"""Collects the errors and warnings of a manifest, so that all of them are reported at once."""

import difflib
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from itertools import islice

from swarmpy.core.findings.catalogue.manifest import (
    INACTIVE_PROFILE,
    NOT_AS_WRITTEN,
    UNSET_VARIABLE,
)
from swarmpy.core.findings.finding import Kind, sentence
from swarmpy.errors import InvalidManifest
from swarmpy.manifest.characters import name_characters
from swarmpy.manifest.tree import SourcePosition
from swarmpy.pb.findings_pb2 import FINDING_SEVERITY_NOTE, Finding

ERRORS_SHOWN = 50
ERRORS_MAX = 1000
"""Loading stops at this many errors."""
MESSAGE_MAX_CHARS = 1000
CANDIDATES_MAX = 300
"""No spelling suggestion is made among more names than this: it would be too slow."""
REMEDY = "nothing was deployed; fix the file and deploy again"


def suggest_name(word: str, known: Iterable[str]) -> str:
    """Return "did you mean 'x'?" for the most similar known name, or "" if none is similar."""
    candidates = list(islice(known, CANDIDATES_MAX + 1))
    if len(candidates) > CANDIDATES_MAX or len(word) > MESSAGE_MAX_CHARS:
        return ""
    near = difflib.get_close_matches(word, candidates, n=1)
    return f"did you mean {near[0]!r}?" if near else ""


def printable(message: str) -> str:
    """Escape the control characters of a one-line message, and shorten it if it is very long."""
    if len(message) > MESSAGE_MAX_CHARS:
        half = MESSAGE_MAX_CHARS // 2
        message = f"{message[:half]} ... {message[-half:]}"
    if message.isprintable():
        return message
    return "".join(char if char.isprintable() else repr(char)[1:-1] for char in message)


def _readable(text: str) -> str:
    line = printable(text)
    return line if line.isascii() and "\\" not in line else name_characters(line)


def located(finding: Finding, place: SourcePosition, *, harmless: bool = False) -> Finding:
    """Set a finding's place. It is `harmless`, a verbose note, if the stack still runs as meant."""
    finding.place = printable(str(place))
    if harmless:
        finding.severity, finding.verbose = FINDING_SEVERITY_NOTE, True
    return finding


def as_lines(findings: Iterable[Finding]) -> list[str]:
    """Return each different finding as `file:line:col path: message`."""
    return list(dict.fromkeys(_readable(sentence(one)) for one in findings))


class Problems:
    """Errors stop the deployment; warnings do not."""

    def __init__(self, *, is_strict: bool = False) -> None:
        """`is_strict` makes an error of every unset variable."""
        self._is_strict = is_strict
        self._errors: set[tuple[SourcePosition, str]] = set()
        self.findings: list[Finding] = []
        self.empty_variables: set[tuple[str, str]] = set()
        """The name of each variable that gives no value, with the path of the key that uses it."""
        self._tolerated_because = ""

    def add(
        self, place: SourcePosition, path: str, what: str, expected: str = "", remedy: str = ""
    ) -> None:
        """Record the error `file:line:col path: what, expected ..., remedy`.

        Raises:
            InvalidManifest: ERRORS_MAX errors have been recorded.
        """
        message = ", ".join(filter(None, (what, expected and f"expected {expected}", remedy)))
        if self._tolerated_because:
            self.warn(
                place, path, f"{message} (ignored: {self._tolerated_because})", INACTIVE_PROFILE
            )
        else:
            self._add_error(place, path, message)

    def unknown_key(self, place: SourcePosition, path: str, key: str, known: Iterable[str]) -> None:
        self._add_error(
            place, path, f"unknown key {key!r}, {suggest_name(key, known) or 'remove it'}"
        )

    def _add_error(self, place: SourcePosition, path: str, message: str) -> None:
        self._errors.add((place, _readable(f"{place} {path}: {message}")))
        if len(self._errors) >= ERRORS_MAX:
            self.raise_if_any()

    def warn(
        self,
        place: SourcePosition,
        path: str,
        detail: str,
        kind: Kind = NOT_AS_WRITTEN,
        *,
        harmless: bool = False,
    ) -> None:
        """Record a finding about the key at `path`. See `located` for `harmless`."""
        found = kind(printable(path), detail=_readable(detail))
        harmless = harmless or bool(self._tolerated_because)
        self.findings.append(located(found, place, harmless=harmless))

    def unset_variable(self, place: SourcePosition, path: str, name: str, effect: str = "") -> None:
        """Record an unset variable. It may be the cause of errors, so it is printed with them."""
        if self._is_strict:
            self._add_error(place, path, f"variable {name} is not set{effect}")
            return
        found = UNSET_VARIABLE(printable(name), key=printable(path))
        found.message += effect
        self.findings.append(located(found, place, harmless=bool(self._tolerated_because)))

    @property
    def warnings(self) -> list[str]:
        return as_lines(self.findings)

    @property
    def unset_variables(self) -> list[str]:
        return as_lines(one for one in self.findings if one.code == UNSET_VARIABLE.code)

    @contextmanager
    def tolerate(self, reason: str) -> Iterator[None]:
        """Make all but unknown keys harmless warnings, unless `reason` is empty."""
        previous, self._tolerated_because = self._tolerated_because, reason
        try:
            yield
        finally:
            self._tolerated_because = previous

    @property
    def is_clean(self) -> bool:
        return not self._errors

    def raise_if_any(self) -> None:
        """Raise InvalidManifest with all errors, in source order."""
        if not self._errors:
            return
        lines = [line for _, line in sorted(self._errors)[:ERRORS_SHOWN]]
        if len(self._errors) > ERRORS_SHOWN:
            at_least = "at least " if len(self._errors) >= ERRORS_MAX else ""
            lines.append(f"... and {at_least}{len(self._errors) - ERRORS_SHOWN} more")
        lines += (f"warning: {line}" for line in self.unset_variables[:ERRORS_SHOWN])
        raise InvalidManifest("\n".join(lines), remedy=REMEDY)
