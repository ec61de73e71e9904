"""Reads and follows container logs, parsing the engine's frames into timestamped lines.

Source: https://docs.docker.com/reference/api/engine/version/v1.41/#operation/ContainerAttach
"""

import asyncio
import struct
from collections import deque
from collections.abc import AsyncGenerator, Iterator
from contextlib import aclosing
from datetime import datetime
from functools import lru_cache
from urllib.parse import urlencode

from swarmpy.errors import EngineUnavailable, SwarmPyError, TaskRefused
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions
from swarmpy.runtime.docker.client import CHUNK_BYTES, open_stream
from swarmpy.runtime.docker.takeovers import Tenure

HEADER_BYTES = 8
STDERR = 2
TIMESTAMP_MS_BYTES = len("2026-11-24T04:15:03.123")
LINE_MAX_BYTES = 1 << 20
"""A longer line is cut into several."""


class FrameParser:
    """Splits a stream of frames; each has a header of stream number and length."""

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> Iterator[tuple[bool, bytes]]:
        """Yield (is stderr, payload) of each frame that is complete now."""
        data, start = self._rest + data, 0
        while len(data) - start >= HEADER_BYTES:
            stream, size = struct.unpack_from(">BxxxL", data, start)
            end = start + HEADER_BYTES + size
            if len(data) < end:
                break
            yield stream == STDERR, data[start + HEADER_BYTES : end]
            start = end
        self._rest = data[start:]


class TtyParser:
    """Replaces `FrameParser` for a container with a TTY, whose output is unframed stdout."""

    def __init__(self) -> None:
        self._rest = b""

    def feed(self, data: bytes) -> Iterator[tuple[bool, bytes]]:
        """Yield whole lines."""
        *lines, self._rest = (self._rest + data).split(b"\n")
        for line in lines:
            yield False, line.rstrip(b"\r") + b"\n"


class LineAssembler:
    """Reassembles lines. The engine splits long lines and timestamps each piece."""

    def __init__(self) -> None:
        self._partial: dict[bool, LogLine] = {}

    def feed(self, is_stderr: bool, payload: bytes) -> Iterator[LogLine]:
        """Yield the line that this payload completes, if it does."""
        at, _, text = payload.partition(b" ")
        data = text.removesuffix(b"\n")
        line = self._partial.pop(is_stderr, None)
        if line is None:
            line = LogLine(
                at_ms=_timestamp_ms(at[:TIMESTAMP_MS_BYTES]), stderr=is_stderr, data=data
            )
        else:
            line.data += data
        if payload.endswith(b"\n") or len(line.data) >= LINE_MAX_BYTES:
            yield line
        else:
            self._partial[is_stderr] = line

    def flush(self) -> Iterator[LogLine]:
        """Yield the remaining lines that have no final newline."""
        yield from self._partial.values()
        self._partial.clear()


@lru_cache(maxsize=16)
def _timestamp_ms(text: bytes) -> int:
    """Cached, because a busy container writes many lines in one millisecond."""
    return parse_timestamp_ms(text.decode("ascii", "replace"))


def parse_timestamp_ms(text: str) -> int:
    """Parse "2026-11-24T04:15:03.123456789Z" to ms since the epoch; return 0 if it is invalid."""
    whole, _, fraction = text.removesuffix("Z").partition(".")
    try:
        seconds = int(datetime.fromisoformat(f"{whole}+00:00").timestamp())
        return seconds * 1000 + int(fraction[:3].ljust(3, "0"))
    except ValueError:
        return 0


async def read_logs(
    url: str, container_id: str, options: LogOptions, *, tty: bool
) -> AsyncGenerator[LogLine]:
    """Yield the selected lines. With `follow`, continue until the container exits."""
    parser = TtyParser() if tty else FrameParser()
    lines = LineAssembler()
    async with open_stream(url, _target(container_id, options), _logs_error) as (reader, _):
        while data := await _read(reader):
            for is_stderr, payload in parser.feed(data):
                for line in lines.feed(is_stderr, payload):
                    yield line
    for line in lines.flush():
        yield line


async def read_runs(
    url: str, previous_id: str, container_id: str, options: LogOptions, *, tty: bool
) -> AsyncGenerator[LogLine]:
    """Like `read_logs`, after the lines of the container that this one replaced, if any."""
    runs = [(container_id, options)]
    if previous_id:
        earlier = LogOptions()
        earlier.CopyFrom(options)
        earlier.follow = False
        if options.tail > 0:
            earlier.tail -= sum([1 async for _ in read_logs(url, container_id, earlier, tty=tty)])
            earlier.tail = max(earlier.tail, 0)
        runs.insert(0, (previous_id, earlier))
    for run_id, selected in runs:
        async with aclosing(read_logs(url, run_id, selected, tty=tty)) as lines:
            async for line in lines:
                yield line


async def read_between(
    url: str, tenure: Tenure, options: LogOptions, *, tty: bool
) -> AsyncGenerator[LogLine]:
    """Like `read_logs`, for the lines of one of the tasks that have run in a container."""
    selected = LogOptions()
    selected.CopyFrom(options)
    selected.since_ms = max(options.since_ms, tenure.since_ms)
    last: deque[LogLine] = deque(maxlen=max(options.tail, 0))
    if tenure.until_ms:
        selected.follow = False
    if tenure.until_ms and options.tail >= 0:
        selected.tail = -1  # the engine would count from the end of all lines
    async with aclosing(read_logs(url, tenure.container_id, selected, tty=tty)) as lines:
        async for line in lines:
            if 0 < tenure.until_ms <= line.at_ms:
                break
            if selected.tail == options.tail:
                yield line
            else:
                last.append(line)
    for line in last:
        yield line


async def _read(reader: asyncio.StreamReader) -> bytes:
    try:
        return await reader.read(CHUNK_BYTES)
    except OSError as error:
        raise EngineUnavailable(f"the log stream was interrupted: {error}") from error


def _target(container_id: str, options: LogOptions) -> str:
    both = not options.stdout and not options.stderr
    query: dict[str, str | int] = {
        "timestamps": 1,
        "follow": int(options.follow),
        "stdout": int(options.stdout or both),
        "stderr": int(options.stderr or both),
        "tail": "all" if options.tail < 0 else options.tail,
    }
    if options.since_ms:
        query["since"] = f"{options.since_ms / 1000:.3f}"
    return f"/containers/{container_id}/logs?{urlencode(query)}"


def _logs_error(_: int, message: str) -> SwarmPyError:
    if "does not support reading" in message:
        return TaskRefused("its log driver does not support reading")
    return EngineUnavailable(f"could not read logs: {message}")
