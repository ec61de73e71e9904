"""Handles a LogRequest: streams the logs of local tasks over a separate gRPC call.

A followed task is read until it has ended: containers that start later, later runs of a pod's
containers, and lines written while the engine was unavailable are all included.
"""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Callable
from contextlib import aclosing
from dataclasses import dataclass
from typing import TYPE_CHECKING

import structlog

from swarmpy.core.container.log_cursor import LogCursor
from swarmpy.core.container.state import Container
from swarmpy.core.model.pod import SANDBOX
from swarmpy.errors import SwarmPyError, TaskRefused
from swarmpy.interfaces import Clock, Runtime
from swarmpy.pb.dispatcher_pb2 import LogChunk, LogLine, LogOptions, LogRequest
from swarmpy.pb.objects_pb2 import TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_RUNNING
from swarmpy.rpc.grpc_errors import convert_grpc_errors
from swarmpy.task_group import TaskGroup

if TYPE_CHECKING:
    from swarmpy.pb.dispatcher_pb2_grpc import DispatcherAsyncStub

log = structlog.get_logger()

LINES_PER_CHUNK = 200
POLL_S = 0.5
"""Time between two checks of a followed container that is not running."""
LINE_QUEUE_SIZE = 1000
"""The number of lines buffered for a slow client before reading pauses."""

Lines = asyncio.Queue[LogLine | str | None]
"""A string is a warning about missing lines; None marks the end."""


@dataclass(frozen=True, slots=True)
class LogSource:
    """The dependencies for reading logs."""

    runtime: Runtime
    clock: Clock
    status: Callable[[str], TaskStatus | None]
    """Returns the status of a task on this node, by id."""


async def publish_logs(stub: DispatcherAsyncStub, source: LogSource, request: LogRequest) -> None:
    """Send log lines until they end or the call is closed."""
    lines: Lines = asyncio.Queue(LINE_QUEUE_SIZE)
    async with TaskGroup() as group:
        reading = group.create_task(_read_all(source, request, lines))
        try:
            with convert_grpc_errors():
                await stub.PublishLogs(_chunks(request.id, lines))
        except SwarmPyError as error:
            log.debug("logs_ended", request=request.id, reason=error.message)
        reading.cancel()


async def _chunks(request_id: str, lines: Lines) -> AsyncIterator[LogChunk]:
    """Yield an empty chunk to acknowledge the request, then the lines."""
    chunk, done = LogChunk(request_id=request_id), False
    yield chunk
    while not done:
        batch: list[LogLine | str | None] = [await lines.get()]
        while len(batch) < LINES_PER_CHUNK and not lines.empty():
            batch.append(lines.get_nowait())
        done = None in batch
        yield LogChunk(
            request_id=request_id,
            lines=[line for line in batch if isinstance(line, LogLine)],
            warnings=[text for text in batch if isinstance(text, str)],
        )


async def _read_all(source: LogSource, request: LogRequest, lines: Lines) -> None:
    """Put every task's lines into the queue, each task's in order, then None."""
    async with TaskGroup() as group:
        for task_id in request.task_ids:
            group.create_task(_read(source, task_id, request, lines))
    await lines.put(None)


async def _read(source: LogSource, task_id: str, request: LogRequest, lines: Lines) -> None:
    """Queue the lines of the requested container, or of all containers of the task."""
    requested = request.options.container
    starts_later = request.options.follow and _is_being_created(source.status(task_id))
    async with TaskGroup() as group:
        for name in await _container_names(source, task_id, follow=request.options.follow):
            if not requested or not name or name == requested:
                options = LogOptions()
                options.CopyFrom(request.options)
                options.container = name
                if starts_later:
                    options.tail = -1
                group.create_task(_read_one(source, task_id, options, lines))


async def _container_names(source: LogSource, task_id: str, *, follow: bool) -> list[str]:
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
                    log.warning("logs_not_read", task=task_id, error=str(error))
                    return []
        await source.clock.sleep(POLL_S)


async def _read_one(source: LogSource, task_id: str, options: LogOptions, lines: Lines) -> None:
    """Put the lines of one container, or a warning if its log driver cannot be read."""
    try:
        if options.follow:
            await _follow(source, task_id, options, lines)
        else:
            await _copy(source, task_id, options, lines, lambda _line: True)
    except TaskRefused as error:
        await lines.put(f"cannot read the logs of task {task_id}: {error.message}")
    except (SwarmPyError, OSError) as error:
        log.warning("logs_not_read", task=task_id, error=str(error))


async def _follow(source: LogSource, task_id: str, options: LogOptions, lines: Lines) -> None:
    """Put the lines of every run of a container, until its task has ended."""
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
                if after is None or (not after.running and after.run_id == container.run_id):
                    finished_run = container.run_id
        except TaskRefused:
            raise
        except (SwarmPyError, OSError):
            if is_last_check:
                raise
            if cursor.has_lines:
                options = cursor.resume_container()
        if is_last_check:
            return
        await source.clock.sleep(POLL_S)


async def _copy(
    source: LogSource,
    task_id: str,
    options: LogOptions,
    lines: Lines,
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
