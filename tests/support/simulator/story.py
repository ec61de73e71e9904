"""The event trace of a simulation, kept as text for debugging and as a hash.

Two runs of the same seed must produce the same trace. The hash verifies this without storing either
one.
"""

import asyncio
import hashlib
from collections import deque
from collections.abc import Iterator, MutableMapping
from contextlib import contextmanager
from typing import Any, NoReturn

import structlog

from swarmpy.core.findings import causes
from swarmpy.errors import SwarmPyError

LINES_KEPT = 400
"""The end of a trace usually explains a failure. Replay the seed to see the beginning."""


class Broken(AssertionError):
    """An invariant was violated or a component crashed."""


class Story:
    """Records injected faults, log events and violations, with virtual timestamps."""

    def __init__(self, loop: asyncio.AbstractEventLoop) -> None:
        self.events = 0
        self.faults: list[str] = []
        """Recorded violations. The first one is the root cause."""
        self.broken = asyncio.Event()
        self.is_over = False
        """Once set, events are ignored but violations are still recorded."""
        self._loop = loop
        self._hash = hashlib.sha256()
        self._lines: deque[str] = deque(maxlen=LINES_KEPT)

    @property
    def digest(self) -> str:
        """Hash of all events so far, in order."""
        return self._hash.hexdigest()[:16]

    def lines(self) -> list[str]:
        """Return the last LINES_KEPT lines."""
        return list(self._lines)

    def tell(self, event: str, **fields: object) -> None:
        """Append an event to the trace, unless `is_over` is set."""
        if self.is_over:
            return
        details = " ".join(f"{name}={value}" for name, value in sorted(fields.items()))
        line = f"{self._loop.time():10.4f} {event} {details}"
        self.events += 1
        self._hash.update(line.encode())
        self._lines.append(line)

    def blame_error(self, what: str, bug: BaseException) -> None:
        """Record an exception as a violation, with its source location."""
        self.blame(f"{what}: {_format_error(bug)}")

    def blame(self, what: str) -> None:
        """Record a violation, which ends the run."""
        self.tell("BROKEN", what=what)
        self.faults.append(what)
        self.broken.set()

    @contextmanager
    def listening(self) -> Iterator[None]:
        """Capture all log events, unhandled exceptions and lost causes during the block."""
        processors: list[Any] = structlog.get_config()["processors"]
        before = list(processors)
        handler = self._loop.get_exception_handler()
        processors[:] = [self._capture_log]
        self._loop.set_exception_handler(self._capture_unhandled)
        causes.old_text_observers.append(self._capture_old_text)
        try:
            yield
        finally:
            causes.old_text_observers.remove(self._capture_old_text)
            processors[:] = before
            self._loop.set_exception_handler(handler)

    def _capture_old_text(self, text: str) -> None:
        """Every simulated node runs this release, so each message must come with its cause."""
        self.blame(f"a message without a cause was recognized by its text: {text}")

    def _capture_log(self, _logger: Any, level: str, event: MutableMapping[str, Any]) -> NoReturn:
        name = str(event.pop("event"))
        error = event.pop("exc_info", None)
        self.tell(name, level=level, **{key: _normalize(value) for key, value in event.items()})
        if isinstance(error, BaseException) and (bug := bug_in(error)):
            self.blame_error(name, bug)
        raise structlog.DropEvent

    def _capture_unhandled(self, _loop: asyncio.AbstractEventLoop, context: dict[str, Any]) -> None:
        error = context.get("exception")
        bug = bug_in(error) if error is not None else None
        if bug is not None:
            self.blame_error(context["message"], bug)


def bug_in(error: BaseException) -> BaseException | None:
    """Return the first unexpected exception in `error` or its nested groups, if any."""
    if isinstance(error, BaseExceptionGroup):
        return next((bug for part in error.exceptions if (bug := bug_in(part))), None)
    expected = isinstance(error, SwarmPyError | asyncio.CancelledError)
    return None if expected else error


def _format_error(error: BaseException) -> str:
    """Format an error with the innermost swarmpy frame of its traceback."""
    location = ""
    traceback = error.__traceback__
    while traceback is not None:
        code = traceback.tb_frame.f_code
        if "swarmpy" in code.co_filename:
            location = f" at {code.co_filename}:{traceback.tb_lineno} in {code.co_name}"
        traceback = traceback.tb_next
    return f"{error!r}{location}"


def _normalize(value: object) -> object:
    """Normalize a value so that it formats identically in every process (sets are sorted)."""
    if isinstance(value, set | frozenset):
        return sorted(map(str, value))
    return value if isinstance(value, str | int | float | bool | None) else str(value)
