"""The log stream of a stack, service or task, and the tasks that the user can choose from."""

from collections import Counter, deque
from collections.abc import AsyncGenerator, Iterable
from contextlib import aclosing
from itertools import islice

from swarmpy.core.model.events import is_in_range, task_name, termination_reason
from swarmpy.core.model.task import is_running, is_terminated
from swarmpy.dashboard.following import newest
from swarmpy.dashboard.log_reader import (
    SERVICES_MAX,
    LogPage,
    LogReader,
    has_ended,
    previous_runs,
)
from swarmpy.dashboard.status import name_of_task
from swarmpy.dashboard.views import Json, Stream, View, ViewContext
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING

TAIL_LINES = 1000
"""For each task. A service with many tasks gets fewer from each."""
TAIL_MIN_LINES = 20
BATCH_MAX_LINES = 2000
BATCH_PAUSE_S = 0.2
OVERLAP_MS = 60_000
"""Following begins this long before a search, because the clocks of the nodes differ."""
LATE_LINES_MS = 2000
"""A log is followed this long after the end of its range."""
END_CHECK_S = 1.0
LINE_MAX_BYTES = 8192
CHOICES_MAX = 200
TASK_NAMES_MAX = 2000


async def logs(ctx: ViewContext) -> AsyncGenerator[Json]:
    """Yield batches of lines, from the log that `LogReader.open` selects.

    With `at`, the only batch has the lines around that time. With `since`, `until`, `find` or
    `stack`, the first batch is the result of a search, and new lines follow until the range ends.
    A run that has ended is searched too, because its container may have been removed.
    Otherwise, the end of each current container's log is followed.
    """
    reader = await LogReader.open(ctx.client, ctx.params)
    since_ms, until_ms = ctx.params.number("since", 0), ctx.params.number("until", 0)
    if at_ms := ctx.params.number("at", 0):
        yield _page(ctx, await _page_around(reader, at_ms, ctx.now_ms))
        return
    task = ctx.state.tasks.get(ctx.params.text("target", ""))
    is_past_run = ctx.params.flag("previous") or (task is not None and is_terminated(task))
    if since_ms or until_ms or reader.find or reader.stack or is_past_run:
        started_ms = ctx.now_ms
        page = await reader.last_page(since_ms, until_ms, started_ms)
        yield _page(ctx, page)
        if is_past_run or has_ended(until_ms, started_ms):
            return
        overlap_ms = max(since_ms, page.earlier_ms, started_ms - OVERLAP_MS)
        responses = _lines_after(reader, page, overlap_ms, until_ms)
    else:
        share = 5 * TAIL_LINES // (ctx.params.number("tasks", 1) or 1)
        tail = max(TAIL_MIN_LINES, min(TAIL_LINES, share))
        responses = reader.read(follow=True, tail=tail, retained=False)
    async with aclosing(_batches(ctx, responses, until_ms)) as batches:
        async for batch in batches:
            yield batch


async def log_page(ctx: ViewContext) -> AsyncGenerator[Json]:
    """Yield the last lines from `since` to `until`, or with `forwards` the first ones."""
    reader = await LogReader.open(ctx.client, ctx.params)
    read = reader.first_page if ctx.params.flag("forwards") else reader.last_page
    since_ms, until_ms = ctx.params.number("since", 0), ctx.params.number("until", 0)
    yield _page(ctx, await read(since_ms, until_ms, ctx.now_ms))


async def _page_around(reader: LogReader, at_ms: int, now_ms: int) -> LogPage:
    before = await reader.last_page(0, at_ms, now_ms)
    after = await reader.first_page(at_ms + 1, 0, now_ms)
    lines, warnings = before.lines + after.lines, before.warnings + after.warnings
    return LogPage(lines, warnings, before.earlier_ms, after.later_ms)


async def _lines_after(
    reader: LogReader, page: LogPage, since_ms: int, until_ms: int
) -> AsyncGenerator[LogsResponse]:
    """Follow a range of a log, without the lines that `page` already has."""
    shown = Counter(map(_identity, page.lines))
    async with aclosing(reader.read(follow=True, since_ms=since_ms)) as responses:
        async for response in responses:
            new = LogsResponse(warnings=response.warnings)
            for line in response.lines:
                if shown[_identity(line)]:
                    shown[_identity(line)] -= 1
                elif is_in_range(line.at_ms, since_ms, until_ms):
                    new.lines.append(line)
            yield new


def _identity(line: LogLine) -> tuple[int, str, bytes]:
    return line.at_ms, line.task_id, line.data


async def _batches(
    ctx: ViewContext, responses: AsyncGenerator[LogsResponse], until_ms: int
) -> AsyncGenerator[Json]:
    """Yield paced batches until `until_ms`. Of a flood, each batch has only the newest lines."""
    lines: deque[LogLine] = deque(maxlen=BATCH_MAX_LINES)
    warnings: list[str] = []
    received = 0

    async def collect() -> AsyncGenerator[None]:
        nonlocal received
        yield  # so that the end is checked in a silent log too
        async with aclosing(responses):
            async for response in responses:
                lines.extend(response.lines)
                warnings.extend(response.warnings)
                received += len(response.lines)
                yield

    async with aclosing(newest(collect(), END_CHECK_S if until_ms else None)) as arrivals:
        async for _ in arrivals:
            if lines or warnings:
                batch = _batch(ctx, lines, warnings) | {"skipped": received - len(lines)}
                lines.clear()
                warnings.clear()
                received = 0
                yield batch
                await ctx.clock.sleep(BATCH_PAUSE_S)
            if has_ended(until_ms, ctx.now_ms - LATE_LINES_MS) and not lines:
                return


def _batch(ctx: ViewContext, lines: Iterable[LogLine], warnings: Iterable[str]) -> Json:
    distinct = list(dict.fromkeys(warnings))
    return {"lines": [_line(ctx, line) for line in lines], "warnings": distinct[-10:]}


def _page(ctx: ViewContext, page: LogPage) -> Json:
    neighbors = {"earlier_ms": page.earlier_ms, "later_ms": page.later_ms}
    return _batch(ctx, page.lines, page.warnings) | neighbors


async def previous_run(ctx: ViewContext) -> Json:
    task = ctx.state.task(ctx.params.text("task"))
    return {"exists": bool(previous_runs(task)) or task.previous.task_id in ctx.state.tasks}


def _line(ctx: ViewContext, line: LogLine) -> list[object]:
    text = line.data[:LINE_MAX_BYTES].decode(errors="replace")
    if len(line.data) > LINE_MAX_BYTES:
        text += f" … ({len(line.data) - LINE_MAX_BYTES} more bytes)"
    name = line.task_name
    if not name and (task := ctx.state.tasks.get(line.task_id)):  # only a search has names
        name = name_of_task(ctx.state, task)
    elif "@" in name:
        name = name.replace(line.node_id, ctx.state.hostname(line.node_id))
    return [line.at_ms, line.task_id, line.container, line.stderr, text, name]


async def task_choices(ctx: ViewContext) -> Json:
    """Return a service's tasks that have started: the current ones by slot, then the newest."""
    state = ctx.state
    tasks = [
        task
        for task in state.tasks_of(state.service(ctx.params.text("service")))
        if task.status.state >= TASK_STATE_STARTING
    ]
    current = sorted(
        (task for task in tasks if task.status.state <= TASK_STATE_RUNNING),
        key=lambda task: (task.slot, task.node_id),
    )
    ended = sorted(filter(is_terminated, tasks), key=lambda task: -task.status.since_ms)

    def choice(task: Task) -> Json:
        node = state.hostname(task.node_id)
        return {
            "id": task.id,
            "name": task_name(task, {task.node_id: node}),
            "node": node,
            "running": is_running(task),
            "outcome": termination_reason(task) if is_terminated(task) else "",
            "at_ms": task.status.since_ms,
        }

    return {
        "current": [choice(task) for task in current[:CHOICES_MAX]],
        "ended": [choice(task) for task in ended[:CHOICES_MAX]],
        "total": len(tasks),
    }


async def stack_log_sources(ctx: ViewContext) -> Json:
    """Return a stack's services, and the names of their tasks by ID.

    Each run of a cron job is a service that would restart the stream, so those are left out.
    """
    state = ctx.state
    stack = state.stack(ctx.params.text("id"))
    services = sorted(
        (
            row
            for row in state.services.values()
            if row.stack_id == stack.id and not row.cron_job_id
        ),
        key=lambda row: row.spec.name,
    )
    tasks = (task for row in services for task in state.tasks_of(row))
    return {
        "name": stack.name,
        "services": [
            {"id": row.id, "name": row.spec.name.removeprefix(f"{stack.name}_")} for row in services
        ],
        "limit": SERVICES_MAX,
        "tasks": {
            task.id: name_of_task(state, task).removeprefix(f"{stack.name}_")
            for task in islice(tasks, TASK_NAMES_MAX)
        },
    }


VIEWS: dict[str, View | Stream] = {
    "logs": Stream(logs),
    "log_page": Stream(log_page),
    "stack_log_sources": View(stack_log_sources, ("services", "tasks"), throttle_s=1.0),
    "previous_run": View(previous_run, ("tasks",), throttle_s=1.0),
    "task_choices": View(task_choices, ("tasks", "services", "nodes"), throttle_s=1.0),
}
