"""Merges streams of log lines by time, and holds one batch of each stream that has begun."""

from bisect import bisect_right
from collections.abc import AsyncGenerator, Iterable
from dataclasses import dataclass, field
from operator import attrgetter

from swarmpy.pb.dispatcher_pb2 import LogLine

type Batches = AsyncGenerator[list[LogLine]]
"""Lines in time order. A batch may be empty."""

BATCH_BYTES = 256 << 10
"""A batch ends once it has this size. Its last line may exceed it."""
LINE_OVERHEAD_BYTES = 64
"""The approximate size of a line's ids and timestamp."""

_time_of = attrgetter("at_ms")


@dataclass(eq=False, slots=True)
class LineStream:
    batches: Batches
    reached_ms: int = 0
    """No unread line is older. The stream is not started before the merge gets to this time."""
    lines: list[LogLine] = field(default_factory=list)
    """Those that were read and not yet passed on."""


async def merge_by_time(streams: Iterable[LineStream]) -> Batches:
    """Yield the lines of all streams in batches of bounded size, and close the streams."""
    waiting = sorted(streams, key=attrgetter("reached_ms"), reverse=True)
    started: list[LineStream] = []
    try:
        while waiting or started:
            behind = min([*started, *waiting[-1:]], key=attrgetter("reached_ms"))
            for batch in split(_take_until(started, behind.reached_ms)):
                yield batch
            if waiting and behind is waiting[-1]:
                started.append(waiting.pop())
            lines = await anext(behind.batches, None)
            if lines is None:
                started.remove(behind)
            elif lines:
                behind.lines = sorted(lines, key=_time_of)
                behind.reached_ms = behind.lines[-1].at_ms
    finally:
        for stream in started:
            await stream.batches.aclose()


def _take_until(streams: Iterable[LineStream], time_ms: int) -> list[LogLine]:
    taken: list[LogLine] = []
    for stream in streams:
        count = bisect_right(stream.lines, time_ms, key=_time_of)
        taken += stream.lines[:count]
        del stream.lines[:count]
    return sorted(taken, key=_time_of)


def size_of(line: LogLine) -> int:
    return len(line.data) + LINE_OVERHEAD_BYTES


def split(lines: Iterable[LogLine]) -> Iterable[list[LogLine]]:
    """Yield the lines in batches that fit into a message."""
    batch: list[LogLine] = []
    size_bytes = 0
    for line in lines:
        batch.append(line)
        size_bytes += size_of(line)
        if size_bytes >= BATCH_BYTES:
            yield batch
            batch, size_bytes = [], 0
    if batch:
        yield batch
