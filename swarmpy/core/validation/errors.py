"""Collects all validation errors of a spec, so that the user can correct them in one pass."""

import ipaddress
import re
from collections.abc import Callable, Iterable
from typing import NoReturn

from swarmpy.errors import InvalidInput

NAME = re.compile(r"[a-zA-Z0-9][a-zA-Z0-9_.-]{0,62}")
LONG_NAME = re.compile(rf"{NAME.pattern}(_[a-z0-9][a-z0-9.-]{{0,252}})?")
"""A name, or a namespace and any name that Kubernetes allows for a ConfigMap."""
LONG_HOST_NAME = re.compile(rf"{NAME.pattern}(_[a-z0-9][a-z0-9.-]{{0,62}})?")
"""A name, or a namespace and a name that is short enough for a DNS label."""
ERRORS_SHOWN_MAX = 20
"""Maximum number of errors listed in one message; the rest are only counted."""

REPLICAS_MAX = 10_000
DEADLINE_MAX_S = (1 << 31) - 1
DURATION_MAX_S = 7 * 86400.0


class ErrorList:
    """Validation errors, one line each: `PATH: PROBLEM, expected VALUE; REMEDY`.

    PROBLEM is a predicate whose subject is the field ("is empty"), because manifest loaders print
    it directly after the field name. The `check_*` functions of this package add to an ErrorList
    and do not raise.
    """

    def __init__(self, path: str = "", lines: list[tuple[str, str]] | None = None) -> None:
        self._path = path
        self._lines: list[tuple[str, str]] = [] if lines is None else lines

    def under(self, path: str) -> ErrorList:
        """Return a view of the same list whose paths are relative to `path`."""
        return ErrorList(self._join(path), self._lines)

    def add(self, path: str, problem: str, expected: str, remedy: str) -> None:
        """Record that the field at `path` does not have the expected value."""
        self.reject(path, f"{problem}, expected {expected}", remedy)

    def reject(self, path: str, problem: str, remedy: str) -> None:
        """Record an error without an expected value, such as a conflict between two fields."""
        full_path = self._join(path)
        self._lines.append((full_path, f"{full_path}: {problem}; {remedy}"))

    @property
    def lines(self) -> list[str]:
        """All error lines, in the order in which they were recorded."""
        return [line for _, line in self._lines]

    def raise_any(self) -> None:
        """Raise InvalidInput with all recorded errors, if there are any."""
        if self._lines:
            self._raise()

    # --- checks that many fields share

    def check_name(self, path: str, name: str, pattern: re.Pattern[str] = NAME) -> None:
        if not pattern.fullmatch(name):
            self.add(
                path,
                f"{name!r} is not a valid name",
                "a letter or digit, then up to 62 letters, digits, '_', '.' or '-'",
                "choose another name",
            )

    def check_target(self, path: str, target: str) -> None:
        """Check that `target` is a valid mount point in a container."""
        parts = [part for part in target.split("/") if part not in {"", "."}]
        if not target.startswith("/") or not parts or ".." in parts:
            self.add(path, f"is {target!r}", "an absolute path without '..'", "start it with /")

    def check_number(self, path: str, value: float, low: float, high: float) -> None:
        """Check that a number is within low..high. NaN is out of range."""
        if not low <= value <= high:
            self.add(path, f"is {value:g}", f"{low:g} to {high:g}", "change it")

    def check_duration(self, path: str, seconds: float) -> None:
        if not 0 <= seconds <= DURATION_MAX_S:
            self.add(path, f"is {seconds:g} s", "0 to 604800 s (7 days)", "change it")

    def check_deadline(self, path: str, seconds: float) -> None:
        """Check a duration that may be much longer, because nothing is held up while it lasts."""
        self.check_number(path, seconds, 0, DEADLINE_MAX_S)

    def check_parses(self, path: str, parse: Callable[[], object]) -> None:
        """Call a parser and record its InvalidInput, which must read "PROBLEM, expected VALUE"."""
        try:
            parse()
        except InvalidInput as error:
            what, _, expected = error.message.partition(", expected ")
            self.add(path, what, expected, error.remedy)

    def check_address(self, path: str, text: str) -> None:
        """Check that `text` is a unicast IP address in canonical form."""
        try:
            address = ipaddress.ip_address(text)
        except ValueError:
            self.add(path, f"is {text!r}", "an IP address", "correct it")
            return
        if address.is_unspecified or address.is_multicast:
            self.add(path, f"is {text}", "a unicast address", "omit it to use all addresses")
        elif str(address) != text:
            self.add(path, f"is {text}", str(address), "use this canonical form")

    def check_unique(self, path: str, values: Iterable[str]) -> None:
        """Record one error for each value that occurs more than once."""
        seen: set[str] = set()
        reported: set[str] = set()
        for value in values:
            if value in seen and value not in reported:
                reported.add(value)
                self.reject(path, f"has a duplicate {value!r}", "remove one of them")
            seen.add(value)

    def _join(self, path: str) -> str:
        if not self._path or not path or path.startswith("["):
            return self._path + path
        return f"{self._path}.{path}"

    def _raise(self) -> NoReturn:
        lines = self.lines[:ERRORS_SHOWN_MAX]
        if len(self._lines) > ERRORS_SHOWN_MAX:
            lines.append(f"... and {len(self._lines) - ERRORS_SHOWN_MAX} more")
        count = len(self._lines)
        raise InvalidInput(
            "\n".join(lines),
            remedy="correct this field and try again"
            if count == 1
            else f"correct these {count} fields and try again",
            fields={"paths": " ".join(path for path, _ in self._lines[:ERRORS_SHOWN_MAX])},
        )
