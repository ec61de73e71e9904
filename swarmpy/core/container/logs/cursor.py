"""Resumes an interrupted log stream without losing or repeating lines.

Lines have no sequence numbers, only timestamps in milliseconds, and a request has one `since_ms`
for all of its containers. A resumed request therefore starts early enough for all of them, and
the cursor drops the lines that it has admitted before.
"""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field

from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions

REORDER_MS = 1000
"""How far the timestamps of a container's stdout and stderr may be out of order."""


@dataclass(slots=True)
class _Position:
    """The end of what was admitted from one output stream of one container."""

    at_ms: int
    lines: Counter[int] = field(default_factory=Counter)
    """Hashes of the lines admitted in that millisecond."""
    to_skip: Counter[int] | None = None
    """Those of them that a resumed request has yet to repeat; None once it is past them."""


class LogCursor:
    """Remembers how far each container of a log stream was read."""

    def __init__(self, options: LogOptions, started_ms: int | None) -> None:
        """`started_ms` is when the stream was opened, which is what its `tail` refers to. None
        means that the containers started later, so all of their lines are wanted.
        """
        self._options = options
        self._floor_ms = options.since_ms
        """Where a resumed request starts for a container that has had no line yet."""
        if options.tail >= 0 and started_ms is not None:
            self._floor_ms = max(options.since_ms, started_ms)
        self._positions: dict[tuple[str, str, bool], _Position] = {}
        self._is_resumed = False

    @property
    def has_lines(self) -> bool:
        return bool(self._positions)

    def admits(self, line: LogLine) -> bool:
        """Return whether a line is new, and advance past it if so."""
        key, digest = (line.task_id, line.container, line.stderr), hash(line.data)
        position = self._positions.get(key)
        if position is None:
            if self._is_resumed and line.at_ms < self._floor_ms:
                return False
        elif position.to_skip is not None:
            if line.at_ms < position.at_ms:
                return False
            if line.at_ms == position.at_ms and position.to_skip:
                position.to_skip[digest] -= 1
                if position.to_skip[digest] <= 0:
                    del position.to_skip[digest]
                return False
            position.to_skip = None
        if position is None or line.at_ms != position.at_ms:
            position = self._positions[key] = _Position(line.at_ms)
        position.lines[digest] += 1
        return True

    def resume(self) -> LogOptions:
        """Return the options of a request that continues the stream, and expect its repeats."""
        self._is_resumed = True
        for position in self._positions.values():
            position.to_skip = position.lines.copy()
        options = LogOptions()
        options.CopyFrom(self._options)
        options.tail = -1
        options.since_ms = min(
            [self._floor_ms, *(entry.at_ms for entry in self._positions.values())]
        )
        return options

    def resume_container(self) -> LogOptions:
        """Like `resume`, for a stream of one container, which can continue near its last line."""
        options = self.resume()
        if self._positions:
            last_ms = max(entry.at_ms for entry in self._positions.values())
            options.since_ms = max(options.since_ms, last_ms - REORDER_MS)
        return options


def resume_all(cursors: Sequence[LogCursor]) -> LogOptions:
    """Resume several cursors with the same options; return one request's options for all."""
    return min((cursor.resume() for cursor in cursors), key=lambda options: options.since_ms)
