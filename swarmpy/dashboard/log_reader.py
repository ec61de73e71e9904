"""Reads the log that a browser asks for: its end, or a page of lines before or after a time."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing, suppress
from dataclasses import dataclass, field
from functools import partial
from typing import Any, Final

from swarmpy.client.client import Client
from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.events import format_utc_time, is_in_range, task_name
from swarmpy.dashboard.views import Params
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError, Unavailable
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine
from swarmpy.pb.objects_pb2 import Task

PAGE_LINES: Final = 1000
SERVICES_MAX: Final = 30
"""Of a stack's followed log. Each has its own stream from the managers."""
LOOK_BACK_MS: Final = (2 * 60_000, 30 * 60_000, 12 * 3_600_000)
"""Nodes read logs forwards, so the lines before a time are searched in growing periods."""


@dataclass(slots=True)
class LogPage:
    """Consecutive lines, oldest first. A page can end within a millisecond, so the next one begins
    with that whole millisecond and replaces its lines.
    """

    lines: list[LogLine] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)
    earlier_ms: int = 0
    """Where the previous page ends; 0 if there is none."""
    later_ms: int = 0
    """Where the next page begins; 0 if there is none."""


@dataclass(frozen=True, slots=True)
class LogReader:
    client: Client
    stack: str
    targets: Sequence[str]
    """A task, or services. With `stack`, they are named within it, and none means all."""
    container: str
    find: str
    runs: dict[str, range]
    """If set, only the lines that each container wrote in this time."""

    @classmethod
    async def open(cls, client: Client, params: Params) -> LogReader:
        """Use the parameters `stack`, `target`, `previous`, `container` and `find`.

        The `target` is a service or a task, or several services separated by spaces. `find` is
        text that the nodes search for, in any case.
        """
        stack = params.text("stack", "")
        target = params.text("target", "") if stack else params.reference("target")
        if len(target.split()) > SERVICES_MAX:
            raise InvalidInput(f"at most {SERVICES_MAX} logs can be followed together")
        runs: dict[str, range] = {}
        if params.flag("previous"):
            task = await client.task(target)
            if not (runs := previous_runs(task)):
                if not task.previous.task_id:
                    raise NotFound(f"task {task_name(task)} has no previous run")
                target = task.previous.task_id
        container, find = params.text("container", ""), params.text("find", "").lower()
        return cls(client, stack, target.split(), container, find, runs)

    async def read(
        self,
        *,
        follow: bool = False,
        tail: int = -1,
        since_ms: int = 0,
        until_ms: int = 0,
        retained: bool = True,
    ) -> AsyncGenerator[LogsResponse]:
        """Yield at least the last `tail` lines of each container. Previous runs are not followed.

        With `retained`, they are in time order, and include removed containers and cron runs.
        """
        if self.runs:
            follow, tail = False, -1
            since_ms = max(since_ms, min(run.start for run in self.runs.values()))
        options: dict[str, Any] = {
            "follow": follow,
            "tail": tail,
            "since_ms": since_ms,
            "until_ms": until_ms,
            "container": self.container,
            "grep": self.find,
            "retained": retained,
        }
        if self.stack:
            responses = self.client.stack_logs(self.stack, *self.targets, **options)
        elif len(self.targets) == 1:
            responses = self.client.logs(self.targets[0], **options)
        else:
            responses = merged(partial(self.client.logs, **options), self.targets)
        async with aclosing(responses):
            async for response in responses:
                lines = [line for line in response.lines if self._is_in_run(line)]
                yield LogsResponse(lines=lines, warnings=[*response.warnings, *response.notices])

    def _is_in_run(self, line: LogLine) -> bool:
        return not self.runs or line.at_ms in self.runs.get(line.container, ())

    async def last_page(self, since_ms: int, until_ms: int, now_ms: int) -> LogPage:
        """Return the last lines of a range. 0 leaves an end open."""
        page = LogPage()
        end_ms = min(until_ms or now_ms, now_ms)
        starts_ms = [end_ms - span_ms for span_ms in LOOK_BACK_MS if end_ms - span_ms > since_ms]
        for start_ms in (*starts_ms, since_ms):
            missing = PAGE_LINES - len(page.lines)
            found: deque[LogLine] = deque(maxlen=missing)
            responses = self.read(tail=missing, since_ms=start_ms, until_ms=until_ms)
            async with aclosing(responses):
                async for response in responses:
                    page.warnings += response.warnings
                    found += _in_range(response, start_ms, until_ms)
            page.lines[:0] = found
            if len(page.lines) == PAGE_LINES:
                page.earlier_ms = page.lines[0].at_ms
                if _is_one_millisecond(page):
                    page.earlier_ms -= 1
                    page.warnings.append(_crowded_warning(page))
                break
            until_ms = start_ms - 1
        return page

    async def first_page(self, since_ms: int, until_ms: int, now_ms: int) -> LogPage:
        """Return the first lines of a range. One that has not ended always has a next page."""
        page = LogPage()
        async with aclosing(self.read(since_ms=since_ms, until_ms=until_ms)) as responses:
            async for response in responses:
                page.warnings += response.warnings
                page.lines += _in_range(response, since_ms, until_ms)
                if len(page.lines) >= PAGE_LINES:
                    break
        del page.lines[PAGE_LINES:]
        is_full = len(page.lines) == PAGE_LINES
        if is_full or not has_ended(until_ms, now_ms):
            page.later_ms = page.lines[-1].at_ms if page.lines else since_ms
        if is_full and _is_one_millisecond(page):
            page.later_ms += 1
            page.warnings.append(_crowded_warning(page))
        return page


def has_ended(until_ms: int, now_ms: int) -> bool:
    """Return whether a range lies in the past. One without an end does not."""
    return 0 < until_ms <= now_ms


def _in_range(response: LogsResponse, since_ms: int, until_ms: int) -> list[LogLine]:
    return [line for line in response.lines if is_in_range(line.at_ms, since_ms, until_ms)]


def _is_one_millisecond(page: LogPage) -> bool:
    """Return whether the next page would have the same lines again."""
    return page.lines[0].at_ms == page.lines[-1].at_ms


def _crowded_warning(page: LogPage) -> str:
    when = format_utc_time(page.lines[0].at_ms)
    return f"only {PAGE_LINES} of the lines that were written at once at {when} are shown"


async def merged(
    open_log: Callable[[str], AsyncGenerator[LogsResponse]], targets: Sequence[str]
) -> AsyncGenerator[LogsResponse]:
    """Yield the responses of several logs. One that fails becomes a warning, unless no manager
    responds.
    """
    queue: asyncio.Queue[LogsResponse | Unavailable | None] = asyncio.Queue(len(targets))

    async def read(target: str) -> None:
        try:
            async with aclosing(open_log(target)) as responses:
                async for response in responses:
                    await queue.put(response)
        except Unavailable as error:
            await queue.put(error)
        except SwarmPyError as error:
            await queue.put(LogsResponse(warnings=[error.message]))
        await queue.put(None)

    item, remaining = None, len(targets)
    async with TaskGroup() as group:
        readers = [group.create_task(read(target)) for target in targets]
        with suppress(GeneratorExit):  # the task group would wrap it in an exception group
            while remaining and not isinstance(item := await queue.get(), Unavailable):
                if item is None:
                    remaining -= 1
                else:
                    yield item
        for reader in readers:
            reader.cancel()
    if isinstance(item, Unavailable):
        raise item


def previous_runs(task: Task) -> dict[str, range]:
    """Return the times of the previous run of each container that was restarted in its pod."""
    return {
        status.name: range(
            status.previous_log_start_ms, status.log_start_ms or status.started_at_ms
        )
        for status in task.status.containers
        if status.restarts
    }
