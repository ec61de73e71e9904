"""Handles a LogRequest: streams the logs of local tasks over a separate gRPC call.

A followed task is read until it has ended: containers that start later, later runs of a pod's
containers, and lines written while the engine was unavailable are all included.
"""

import asyncio
from collections.abc import AsyncGenerator, AsyncIterator, Callable
from contextlib import aclosing
from typing import TYPE_CHECKING

import structlog

from swarmpy.agent.logs.source import LogSource
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.container.logs.cursor import LogCursor
from swarmpy.core.container.logs.merge import BATCH_BYTES, size_of
from swarmpy.core.container.state import Container
from swarmpy.core.model.events import task_name
from swarmpy.core.model.pod import SANDBOX
from swarmpy.errors import NotFound, SwarmPyError, TaskRefused
from swarmpy.pb.dispatcher_pb2 import LogChunk, LogLine, LogOptions, LogRequest
from swarmpy.pb.local_pb2 import LocalLogsRequest, LocalLogsResponse
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING
from swarmpy.rpc.grpc_errors import convert_grpc_errors

if TYPE_CHECKING:
    from swarmpy.core.container.logs.pattern import LogPattern
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

log = structlog.get_logger()

POLL_S = 0.5
"""Time between two checks of a followed container that is not running."""
KEEP_ALIVE_S = 1.0
"""A search sends a chunk this often, so that the leader waits while nothing matches."""


class LineBuffer:
    """Collects the lines of all requested containers into chunks of bounded size."""

    def __init__(self, request_id: str) -> None:
        self._chunk = LogChunk(request_id=request_id)
        self._size_bytes = 0
        self._is_closed = False
        self._has_content, self._has_space = asyncio.Event(), asyncio.Event()

    async def put(self, line: LogLine) -> None:
        """Add a line, after waiting for space."""
        while self._size_bytes >= BATCH_BYTES:
            self._has_space.clear()
            await self._has_space.wait()
        self._chunk.lines.append(line)
        self._size_bytes += size_of(line)
        self._has_content.set()

    def warn(self, warning: str) -> None:
        """Add a warning about missing lines."""
        if warning not in self._chunk.warnings:
            self._chunk.warnings.append(warning)
        self.flush()

    def note(self, notice: str) -> None:
        """Add a notice about retained lines that no longer exist."""
        self._chunk.notices.append(notice)
        self.flush()

    def flush(self) -> None:
        """Have a chunk sent, even an empty one."""
        self._has_content.set()

    def close(self) -> None:
        """Make `chunks` end after the lines that were added."""
        self._is_closed = True
        self._has_content.set()

    async def chunks(self) -> AsyncIterator[LogChunk]:
        """Yield an empty chunk to acknowledge the request, then the lines."""
        request_id, is_last = self._chunk.request_id, False
        yield LogChunk(request_id=request_id)
        while not is_last:
            await self._has_content.wait()
            self._has_content.clear()
            chunk, is_last = self._chunk, self._is_closed
            self._chunk, self._size_bytes = LogChunk(request_id=request_id), 0
            self._has_space.set()
            chunk.is_last = is_last
            yield chunk


async def publish_logs(stub: DispatcherAsyncStub, source: LogSource, request: LogRequest) -> None:
    """Send log lines until they end or the call is closed."""
    lines = LineBuffer(request.id)
    async with TaskGroup() as group:
        reading = group.create_task(_read_all(source, request, lines))
        try:
            with convert_grpc_errors():
                await stub.PublishLogs(_chunks(source, request.options, lines))
        except SwarmPyError as error:
            log.debug("logs_ended", request=request.id, reason=error.message)
        lines.close()  # gRPC does not stop its task that waits for chunks when the manager responds
        reading.cancel()


async def local_logs(
    source: LogSource, hostname: str, request: LocalLogsRequest
) -> AsyncGenerator[LocalLogsResponse]:
    """Yield the logs of those of the node's tasks that a request names. Raises NotFound."""
    target, tasks = request.target, source.tasks()
    found = [one for one in tasks if target in {one.service_name, task_name(one)}] or [
        one for one in tasks if one.id.startswith(target) or one.service_id.startswith(target)
    ]
    if not (target and found):
        raise NotFound(f"this node has no task of {target!r}")
    _pattern(request.options)
    node_id = found[0].node_id
    names = {node_id: hostname} | {one.id: task_name(one, {node_id: hostname}) for one in found}
    yield LocalLogsResponse(names=names, can_search=True)
    lines = LineBuffer("")
    wanted = LogRequest(task_ids=[one.id for one in found], options=request.options)
    if request.retained and not request.options.follow:
        wanted.retained.owner_id = found[0].log_owner_id
        if target == found[0].service_name:
            wanted.retained.workloads.append(target)
        wanted.retained.task_ids.extend(wanted.task_ids)
    reading = asyncio.create_task(_read_all(source, wanted, lines))  # noqa: TID251  a TaskGroup cannot span a yield
    reading.add_done_callback(lambda _: lines.close())
    try:
        async for chunk in _chunks(source, request.options, lines):
            for line in chunk.lines:
                line.node_id = node_id
            yield LocalLogsResponse(chunk=chunk)
        await reading
    finally:
        reading.cancel()


async def _read_all(source: LogSource, request: LogRequest, lines: LineBuffer) -> None:
    """Put every task's lines into the buffer, each task's in order, and close it."""
    options = request.options
    is_search = request.HasField("retained") or options.grep or options.until_ms
    if is_search and not options.follow:
        await _search(source, request, lines)
    else:
        async with TaskGroup() as group:
            for task_id in request.task_ids:
                group.create_task(_read(source, task_id, request, lines))
    lines.close()


async def _search(source: LogSource, request: LogRequest, lines: LineBuffer) -> None:
    """Put the lines of all selected containers and files into the buffer, in time order."""
    from swarmpy.agent.logs.search import LogSearch  # noqa: PLC0415  rarely needed

    async def keep_alive() -> None:
        while True:
            await source.clock.sleep(KEEP_ALIVE_S)
            lines.flush()

    search = LogSearch(source, request, _pattern(request.options), lines)
    async with TaskGroup() as group:
        keeping_alive = group.create_task(keep_alive())
        async with aclosing(search.run()) as batches:
            async for batch in batches:
                for line in batch:
                    await lines.put(line)
        keeping_alive.cancel()


def _pattern(options: LogOptions) -> LogPattern | None:
    """Raises InvalidInput."""
    if not options.grep:
        return None
    from swarmpy.core.container.logs.pattern import LogPattern  # noqa: PLC0415  rarely needed

    return LogPattern(options.grep)


async def _chunks(
    source: LogSource, options: LogOptions, lines: LineBuffer
) -> AsyncIterator[LogChunk]:
    """Yield the buffer's chunks. Followed lines are filtered here, many at a time."""
    pattern = _pattern(options) if options.follow else None
    async for chunk in lines.chunks():
        if pattern is None or not chunk.lines:
            yield chunk
            continue
        matching = await source.in_thread(pattern.filter, chunk.lines)
        yield LogChunk(request_id=chunk.request_id, lines=matching, warnings=chunk.warnings)


async def _read(source: LogSource, task_id: str, request: LogRequest, lines: LineBuffer) -> None:
    """Queue the lines of the requested container, or of all containers of the task."""
    requested = request.options.container
    starts_later = request.options.follow and _is_being_created(source.status(task_id))
    async with TaskGroup() as group:
        for name in await _container_names(source, task_id, lines, follow=request.options.follow):
            if not requested or not name or name == requested:
                options = LogOptions()
                options.CopyFrom(request.options)
                options.container = name
                if starts_later:
                    options.tail = -1
                group.create_task(_read_one(source, task_id, options, lines))


async def _container_names(
    source: LogSource, task_id: str, lines: LineBuffer, *, follow: bool
) -> list[str]:
    """Return the names of a pod's containers, [""] for a plain task. When following, wait until
    all of them are created.
    """
    while True:
        status = source.status(task_id)
        may_wait = follow and _is_active(status)
        if not (follow and _is_being_created(status)):
            try:
                return sorted({*await source.runtime.inspect_pod(task_id)} - {SANDBOX}) or [""]
            except (SwarmPyError, OSError) as error:
                if not may_wait:
                    await _report_unread(source, task_id, lines, error)
                    return []
        await source.clock.sleep(POLL_S)


async def _read_one(
    source: LogSource, task_id: str, options: LogOptions, lines: LineBuffer
) -> None:
    """Put the lines of one container, or a warning if its log driver or the engine fails."""
    try:
        if options.follow:
            await _follow(source, task_id, options, lines)
        else:
            await _copy(source, task_id, options, lines, lambda _line: True)
    except TaskRefused as error:
        lines.warn(f"cannot read the logs of task {task_id}: {error.message}")
    except (SwarmPyError, OSError) as error:
        await _report_unread(source, task_id, lines, error)


async def _report_unread(
    source: LogSource, task_id: str, lines: LineBuffer, error: Exception
) -> None:
    """Warn the client if the engine is the cause. Otherwise the task has no container or logs."""
    log.warning("logs_not_read", task=task_id, error=str(error))
    try:
        await source.runtime.check()
    except SwarmPyError as failure:
        lines.warn(f"cannot read the logs of task {task_id}: {failure.message}")


async def _follow(source: LogSource, task_id: str, options: LogOptions, lines: LineBuffer) -> None:
    """Put the lines of every run of a container until its task has ended, or of one run."""
    cursor = LogCursor(options, int(source.clock.now() * 1000))
    finished_run: str | None = None
    while True:
        is_last_check = not _is_active(source.status(task_id))
        try:
            container = await _inspect(source, task_id, options.container)
            if container is None or not (container.running or container.exit):
                options = cursor.resume()  # it starts later, so `tail` does not apply
            elif container.run_id != finished_run:
                await _copy(source, task_id, options, lines, cursor.admits)
                options = cursor.resume_container()
                # The stream also ends when the engine restarts under a running container.
                after = await _inspect(source, task_id, options.container)
                if after is None or not after.running or after.run_id != container.run_id:
                    finished_run = container.run_id
        except TaskRefused:
            raise
        except SwarmPyError, OSError:
            if is_last_check:
                raise
            if cursor.has_lines:
                options = cursor.resume_container()
        if is_last_check or (options.until_exit and finished_run is not None):
            return
        await source.clock.sleep(POLL_S)


async def _copy(
    source: LogSource,
    task_id: str,
    options: LogOptions,
    lines: LineBuffer,
    is_new: Callable[[LogLine], bool],
) -> None:
    async with aclosing(source.runtime.logs(task_id, options)) as read:
        async for line in read:
            if is_new(line):
                await lines.put(line)


async def _inspect(source: LogSource, task_id: str, name: str) -> Container | None:
    if name:
        return (await source.runtime.inspect_pod(task_id)).get(name)
    return await source.runtime.inspect(task_id)


def _is_being_created(status: TaskStatus | None) -> bool:
    return status is not None and status.state < TASK_STATE_READY


def _is_active(status: TaskStatus | None) -> bool:
    """Return whether a task's containers run or may still be started."""
    return status is not None and status.state <= TASK_STATE_RUNNING
