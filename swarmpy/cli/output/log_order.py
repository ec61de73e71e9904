"""Puts the lines of several log streams in time order, and applies --tail and --until."""

import queue
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import dataclass

from swarmpy.cli.output import render
from swarmpy.cli.output.time import now_ms
from swarmpy.errors import Unavailable
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions

SORT_BUFFER_LINES = 100_000
"""Maximum number of lines buffered for sorting. Longer logs are sorted in chunks."""
QUIET_S, BACKLOG_S = 0.3, 3.0
"""Followed streams have sent their old lines after this pause, or at the latest after this time."""


@dataclass(slots=True)
class LogOutcome:
    """Distinguishes logs that are empty from logs that could not be read."""

    has_lines: bool = False
    has_warnings: bool = False

    def record(self, response: LogsResponse) -> None:
        """Print the response's warnings and notices. Only a warning means that reading failed."""
        for warning in (*response.warnings, *response.notices):
            render.warn(warning)
        self.has_lines |= bool(response.lines)
        self.has_warnings |= bool(response.warnings)

    def check(self) -> None:
        """Raise Unavailable if there were warnings and no lines."""
        if self.has_warnings and not self.has_lines:
            raise Unavailable(
                "no logs could be read",
                remedy="logs are kept only on the node that ran the task; see swarmpy node ls",
            )


def in_order(
    streams: Sequence[Iterable[LogsResponse]],
    options: LogOptions,
    until_ms: int,
    replica_of: Callable[[LogLine], str],
) -> Iterator[list[LogLine]]:
    """Yield batches of lines, each sorted by time. Nodes apply the tail to each task, and this
    applies it to each replica.
    """
    buffered: list[LogLine] = []
    outcome, started_s, is_backlog = LogOutcome(), time.monotonic(), True
    started_ms = now_ms()

    def take(tail: int) -> list[LogLine]:
        lines = sorted(buffered, key=lambda line: line.at_ms)
        buffered.clear()
        if tail <= 0:
            return lines
        seen, kept = Counter[tuple[str, str]](), []
        for line in reversed(lines):
            key = replica_of(line), line.container
            seen[key] += not options.follow or line.at_ms <= started_ms
            if seen[key] <= tail:
                kept.append(line)
        return kept[::-1]

    for response in _merged(streams):
        if response is not None:
            outcome.record(response)
            buffered += (one for one in response.lines if not until_ms or one.at_ms <= until_ms)
        is_due = response is None or not is_backlog or time.monotonic() - started_s > BACKLOG_S
        if buffered and options.follow and is_due:
            yield take(options.tail if is_backlog else 0)
            is_backlog = False
        elif len(buffered) >= SORT_BUFFER_LINES and options.tail < 0:
            yield take(0)
        if options.follow and 0 < until_ms < now_ms():
            break
    yield take(options.tail if is_backlog else 0)
    outcome.check()


def _merged(streams: Sequence[Iterable[LogsResponse]]) -> Iterator[LogsResponse | None]:
    """Yield responses as they arrive, and None after each pause. Closing the client ends them."""
    arrived = queue.Queue[LogsResponse | BaseException | None](maxsize=2 * len(streams))

    def read(stream: Iterable[LogsResponse]) -> None:
        try:
            for response in stream:
                arrived.put(response)
        except BaseException as error:  # noqa: BLE001  the caller raises it
            arrived.put(error)
        arrived.put(None)

    for stream in streams:
        threading.Thread(target=read, args=(stream,), daemon=True).start()
    left = len(streams)
    while left:
        try:
            item = arrived.get(timeout=QUIET_S)
        except queue.Empty:
            yield None
            continue
        if isinstance(item, BaseException):
            raise item
        if item is None:
            left -= 1
        else:
            yield item
