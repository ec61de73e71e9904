"""Searches the logs of containers and retained files, and yields their lines in time order.

A container's log is read from the engine if the container exists, and otherwise from its files,
which are complete by then. So no line appears twice while a log is being retained. The earlier
runs of a pod's container are only in files.
"""

from collections import deque
from collections.abc import Awaitable, Sequence
from contextlib import aclosing
from operator import attrgetter
from pathlib import Path
from typing import TYPE_CHECKING, Final, Protocol

from swarmpy.agent.logs.containers import NoContainer, container_keys, read_batches
from swarmpy.agent.logs.file_format import BlockEntry, overlaps, read_block, read_index, read_origin
from swarmpy.agent.logs.source import LogSource
from swarmpy.core.container.logs.merge import Batches, LineStream, merge_by_time, size_of, split
from swarmpy.core.container.logs.retention import StoredLog, origin_of, selects
from swarmpy.core.model.events import format_utc_time
from swarmpy.errors import StorageCorrupt, SwarmPyError
from swarmpy.pb.dispatcher_pb2 import LogLine, LogOptions, LogRequest
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.retained_logs_pb2 import (
    LOG_GAP_REASON_EXPIRED,
    LOG_GAP_REASON_SPACE,
    LogOrigin,
)

if TYPE_CHECKING:
    from swarmpy.core.container.logs.pattern import LogPattern

type _OriginKey = tuple[str, str, bool]
type _FilesByOrigin = dict[_OriginKey, tuple[LogOrigin, list[StoredLog]]]

TAIL_MAX_BYTES: Final = 8 << 20
"""The most that is held of one container's last matching lines."""

_GAP_TEXTS: Final = {
    LOG_GAP_REASON_EXPIRED: "have expired",
    LOG_GAP_REASON_SPACE: "were dropped for lack of space",
}


class Reports(Protocol):
    """Receives the reasons why lines are missing."""

    def warn(self, warning: str) -> None:
        """Report lines that exist, but could not be read."""

    def note(self, notice: str) -> None:
        """Report lines that no longer exist."""


class LogSearch:
    """One request that is not followed."""

    def __init__(
        self,
        source: LogSource,
        request: LogRequest,
        pattern: LogPattern | None,
        reports: Reports,
    ) -> None:
        self._source = source
        self._retainer = source.retainer
        self._in_thread = source.in_thread
        self._request = request
        self._options = request.options
        self._pattern = pattern
        self._reports = reports

    async def run(self) -> Batches:
        """Yield the selected lines. `tail` applies to each container."""
        task_ids = set(self._request.task_ids)
        tasks = [
            task
            for task in self._source.tasks()
            if task.id in task_ids or selects(self._request.retained, origin_of(task))
        ]
        origins = [origin_of(task, key) for task in tasks for key in container_keys(task)]
        streams = [LineStream(self._read_local(one)) for one in origins if self._is_wanted(one)]
        local_ids = {task.id for task in tasks}
        for origin, files in (await self._find_files()).values():
            if origin.is_earlier_run or origin.task_id not in local_ids:
                first_ms = min(file.first_ms for file in files)
                streams.append(LineStream(self._read_files(origin, files), first_ms))
        async with aclosing(merge_by_time(streams)) as batches:
            async for batch in batches:
                yield batch
        await self._report_gaps(tasks)

    def _is_wanted(self, origin: LogOrigin) -> bool:
        requested = self._options.container
        return not requested or origin.container in {"", requested}

    # --- containers

    async def _read_local(self, origin: LogOrigin) -> Batches:
        """Yield the lines of a container whose task is on this node."""
        try:
            async with aclosing(self._read_container(origin)) as batches:
                async for batch in batches:
                    yield _labelled(batch, origin)
        except NoContainer:
            found = await self._find_files(origin.task_id)
            _, files = found.get(_key_of(origin), (origin, []))
            async with aclosing(self._read_files(origin, files)) as batches:
                async for batch in batches:
                    yield batch
        except (SwarmPyError, OSError) as error:
            self._reports.warn(f"cannot read the logs of task {origin.task_name}: {_text(error)}")

    async def _read_container(self, origin: LogOrigin) -> Batches:
        options = LogOptions()
        options.CopyFrom(self._options)
        options.container = origin.container
        if options.tail > 0 and (self._pattern or options.until_ms):
            options.tail = -1  # the engine would count the lines that do not match
        batches = self._filtered(read_batches(self._source.runtime, origin.task_id, options))
        if options.tail != self._options.tail:
            batches = self._last_lines(batches, origin)
        async with aclosing(batches):
            async for batch in batches:
                yield batch

    async def _filtered(self, batches: Batches) -> Batches:
        async with aclosing(batches):
            async for batch in batches:
                if self._pattern is None:
                    yield batch
                else:
                    yield await self._in_thread(self._pattern.filter, batch)

    async def _last_lines(self, batches: Batches, origin: LogOrigin) -> Batches:
        kept: deque[LogLine] = deque()
        size_bytes = count = 0
        async with aclosing(batches):
            async for batch in batches:
                kept += batch
                count += len(batch)
                size_bytes += sum(map(size_of, batch))
                while len(kept) > self._options.tail or size_bytes > TAIL_MAX_BYTES:
                    size_bytes -= size_of(kept.popleft())
        if len(kept) < min(count, self._options.tail):
            self._reports.warn(
                f"only the last {len(kept)} lines of task {origin.task_name} are shown; "
                "leave out --tail to get all"
            )
        for batch in split(kept):
            yield batch

    # --- files

    async def _find_files(self, task_id: str = "") -> _FilesByOrigin:
        """Return the selected files in their order."""
        if self._retainer is None or not self._request.retained.owner_id:
            return {}
        directory, selection = self._retainer.directory, self._request.retained
        found: _FilesByOrigin = {}

        def find() -> int:
            unreadable = 0
            files = directory.files(selection.owner_id, task_id)
            for file in sorted(files, key=attrgetter("first_ms", "part")):
                if not overlaps(self._options, file.first_ms, file.last_ms):
                    continue
                try:
                    origin = read_origin(directory.path_of(file))
                except FileNotFoundError:  # it was just deleted, which leaves a gap
                    continue
                except OSError, StorageCorrupt:
                    unreadable += 1
                    continue
                if selects(selection, origin) and self._is_wanted(origin):
                    found.setdefault(_key_of(origin), (origin, []))[1].append(file)
            return unreadable

        try:
            if count := await self._in_thread(find):
                self._reports.warn(f"{count} file(s) of retained logs are damaged or too new")
        except OSError as error:
            self._reports.warn(f"cannot read the retained logs: {error}")
        return found

    async def _read_files(self, origin: LogOrigin, files: Sequence[StoredLog]) -> Batches:
        """Yield the lines of one container's files. An unreadable block costs only its lines."""
        blocks = [
            (path, entry) for file in files for path, entry in await self._index(origin, file)
        ]
        skipped = 0
        if self._options.tail >= 0:
            blocks, skipped = await self._last_blocks(origin, blocks)
        for path, entry in blocks:
            yield _labelled((await self._read_block(origin, path, entry))[skipped:], origin)
            skipped = 0

    async def _last_blocks(
        self, origin: LogOrigin, blocks: Sequence[tuple[Path, BlockEntry]]
    ) -> tuple[list[tuple[Path, BlockEntry]], int]:
        """Return the blocks with the last `tail` lines, and how many lines precede those."""
        needed, count = [], 0
        for path, entry in reversed(blocks):
            if count >= self._options.tail:
                break
            if lines := await self._read_block(origin, path, entry):
                needed.append((path, entry))
                count += len(lines)
        return needed[::-1], max(0, count - self._options.tail)

    async def _index(self, origin: LogOrigin, file: StoredLog) -> list[tuple[Path, BlockEntry]]:
        assert self._retainer is not None, "it has found the file"
        path = self._retainer.directory.path_of(file)
        entries = await self._or_warn(origin, self._in_thread(read_index, path))
        return [
            (path, one) for one in entries if overlaps(self._options, one.first_ms, one.last_ms)
        ]

    async def _read_block(self, origin: LogOrigin, path: Path, entry: BlockEntry) -> list[LogLine]:
        reading = self._in_thread(read_block, path, entry, self._options, self._pattern)
        return await self._or_warn(origin, reading)

    async def _or_warn[T](self, origin: LogOrigin, reading: Awaitable[list[T]]) -> list[T]:
        try:
            return await reading
        except FileNotFoundError:  # it was just deleted, which leaves a gap
            return []
        except (OSError, StorageCorrupt) as error:
            self._reports.warn(
                f"cannot read a retained log of task {origin.task_name}: {_text(error)}"
            )
            return []

    async def _report_gaps(self, tasks: Sequence[Task]) -> None:
        selection = self._request.retained
        if self._retainer is None or not selection.owner_id:
            return
        try:
            gaps = await self._in_thread(self._retainer.directory.gaps, selection.owner_id)
        except OSError as error:
            self._reports.warn(f"cannot read the retained logs: {error}")
            return
        workloads = {origin_of(task).workload for task in tasks}
        for gap in gaps:
            name = gap.workload
            origin = LogOrigin(owner_id=selection.owner_id, service_name=name, workload=name)
            is_selected = name in workloads or selects(selection, origin)
            if is_selected and overlaps(self._options, gap.first_ms, gap.last_ms):
                self._reports.note(
                    f"some logs of {name or 'a service'} from {format_utc_time(gap.first_ms)} "
                    f"to {format_utc_time(gap.last_ms)} "
                    + _GAP_TEXTS.get(gap.reason, "could not be retained")
                )


def _key_of(origin: LogOrigin) -> _OriginKey:
    return origin.task_id, origin.container, origin.is_earlier_run


def _labelled(lines: list[LogLine], origin: LogOrigin) -> list[LogLine]:
    task_id, task_name, container = origin.task_id, origin.task_name, origin.container
    for line in lines:
        line.task_id, line.task_name, line.container = task_id, task_name, container
    return lines


def _text(error: Exception) -> str:
    return error.message if isinstance(error, SwarmPyError) else str(error)
