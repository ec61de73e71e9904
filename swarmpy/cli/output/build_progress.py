"""Shows the output of a deployment's image builds on stderr."""

import re
import sys
import threading
from typing import Self

from swarmpy.cli.output import render
from swarmpy.cli.output.render import ProgressMode

_ESCAPE_SEQUENCE = re.compile(r"\x1b\[[0-?]*[ -/]*[@-~]")
"""Colors and cursor movements are removed. Any other control character is shown escaped."""
_STEP = re.compile(r"(?:#\d+ (?=\[(?!internal)|exporting to )|Step (?=\d+/\d+ : ))(.*)")
"""The start of a step, as BuildKit and the legacy builder print it."""
_BUILDER_WARNING = re.compile(r"(?:#\d+ WARN:|WARNING:|\[Warning\]) (.*)")
"""The output of a RUN step does not match: BuildKit puts a time before it, and the legacy builder
colors its stderr.
"""
_LISTED_WARNING = re.compile(r"(?:\x1b\[0m)? - (\w+: .* \(line \d+\))$")
"""An item of the list that BuildKit prints at the end."""


class BuildProgress:
    """A `BuildOutput` for the builds in a `with` block. Several threads may call it.

    Unless the mode is LOG, the output is held back. The builder's warnings are printed anyway, and
    an error in the block prints the whole output of the build that failed first.
    """

    def __init__(self, mode: ProgressMode) -> None:
        self._mode = mode
        self._lock = threading.Lock()
        self._lines: dict[str, list[str]] = {}
        self._steps: dict[str, str] = {}
        """The latest step of each running build. The last item has changed most recently."""
        self._failed_lines: list[str] = []
        self._warnings: set[str] = set()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, _kind: object, error: BaseException | None, _traceback: object) -> None:
        with self._lock:
            self._mode = ProgressMode.NONE  # after Ctrl-C, a build may still be writing
            render.clear_status()
            if isinstance(error, Exception):
                for line in self._failed_lines:
                    _print(line)

    def write(self, service: str, data: bytes) -> None:
        text = data.decode(errors="replace").strip("\r\n")
        with self._lock:
            self._pass_on_warning(service, text)
            for line in _ESCAPE_SEQUENCE.sub("", text).split("\r"):
                if self._mode is ProgressMode.LOG:
                    _print(_labeled(service, line))
                else:
                    self._hold(service, line)

    def end(self, service: str, *, has_failed: bool) -> None:
        with self._lock:
            lines = self._lines.pop(service, [])
            if has_failed and not self._failed_lines:  # the later ones were stopped because of it
                self._failed_lines = [_labeled(service, line) for line in lines]
            self._steps.pop(service, None)
            self._show_status()

    def _pass_on_warning(self, service: str, text: str) -> None:
        match = _BUILDER_WARNING.match(text) or _LISTED_WARNING.match(text)
        if match is None or self._mode is ProgressMode.LOG:
            return
        warning = f"docker build: {_labeled(service, match[1])}"
        if warning not in self._warnings:
            self._warnings.add(warning)
            render.warn(warning)

    def _hold(self, service: str, line: str) -> None:
        self._lines.setdefault(service, []).append(line)
        if step := _STEP.match(line):
            self._steps.pop(service, None)
            self._steps[service] = step[1].expandtabs(1)
        else:
            self._steps.setdefault(service, "starting")
        self._show_status()

    def _show_status(self) -> None:
        if self._mode is not ProgressMode.LINE:
            return
        if not self._steps:
            render.clear_status()
            return
        *others, (service, step) = self._steps.items()
        name = f" {service}" if service else ""
        more = f" and {len(others)} more" if others else ""
        render.show_status(f"building{name}{more}: {step}")


def _labeled(service: str, line: str) -> str:
    return f"{service} | {line}" if service else line


def _print(line: str) -> None:
    render.write(f"{line}\n", sys.stderr)
