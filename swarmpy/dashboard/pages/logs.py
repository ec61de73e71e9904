"""The log stream of a stack, service or task, and the tasks that the user can choose from."""

import asyncio
from collections import deque
from collections.abc import AsyncGenerator, Callable, Sequence
from contextlib import aclosing, suppress
from functools import partial
from itertools import islice
from typing import Any

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.core.model.events import task_name, termination_reason
from swarmpy.core.model.task import is_running, is_terminated
from swarmpy.dashboard.following import newest
from swarmpy.dashboard.status import name_of_task
from swarmpy.dashboard.views import Json, Stream, View, ViewContext
from swarmpy.errors import InvalidInput, NotFound, SwarmPyError, Unavailable
from swarmpy.pb.control_pb2 import LogsResponse
from swarmpy.pb.dispatcher_pb2 import LogLine
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING

TAIL_LINES = 1000
"""For each task. A service with many tasks gets fewer from each."""
TAIL_MIN_LINES = 20
BATCH_MAX_LINES = 2000
BATCH_PAUSE_S = 0.2
LINE_MAX_BYTES = 8192
CHOICES_MAX = 200
TASK_NAMES_MAX = 2000
SERVICES_MAX = 30
"""Of a stack. Each has its own stream from the managers."""


async def logs(ctx: ViewContext) -> AsyncGenerator[Json]:
    """Yield batches of lines. Of a flood, each batch has only the newest ones.

    The `target` is a service or a task, or several services separated by spaces. With `since`
    or `until`, retained logs are read too, and a `stack` can replace the target. `find` is text
    that the nodes search for, in any case.
    """
    target = ctx.params.text("target")
    since_ms, until_ms = ctx.params.number("since", 0), ctx.params.number("until", 0)
    has_range = bool(since_ms or until_ms)
    if len(target.split()) > SERVICES_MAX:
        raise InvalidInput(f"at most {SERVICES_MAX} logs can be followed together")
    tail = max(
        TAIL_MIN_LINES, min(TAIL_LINES, 5 * TAIL_LINES // (ctx.params.number("tasks", 1) or 1))
    )
    runs: dict[str, range] | None = None
    if ctx.params.flag("previous"):
        task = await ctx.client.task(target)
        if not (runs := _previous_runs(task) or None):
            if not task.previous.task_id:
                raise NotFound(f"task {task_name(task)} has no previous run")
            target = task.previous.task_id
    lines: deque[LogLine] = deque(maxlen=BATCH_MAX_LINES)
    warnings: list[str] = []
    received = 0

    async def read() -> AsyncGenerator[None]:
        nonlocal received
        options: dict[str, Any] = {
            "follow": runs is None and not until_ms,
            "tail": tail if runs is None else -1,
            "since_ms": max(since_ms, min(run.start for run in runs.values()) if runs else 0),
            "until_ms": until_ms,
            "container": ctx.params.text("container", ""),
            "grep": ctx.params.text("find", "").lower(),
            "retained": has_range,
        }
        targets = target.split()
        if stack := ctx.params.text("stack", ""):
            responses = ctx.client.stack_logs(stack, *targets, **options)
        elif len(targets) > 1:
            responses = _merged(partial(ctx.client.logs, **options), targets)
        else:
            responses = ctx.client.logs(target, **options)
        async with aclosing(responses):
            async for response in responses:
                found = [
                    line
                    for line in response.lines
                    if runs is None or line.at_ms in runs.get(line.container, ())
                ]
                lines.extend(found)
                warnings.extend((*response.warnings, *response.notices))
                received += len(found)
                yield

    async with aclosing(newest(read())) as arrivals:
        async for _ in arrivals:
            batch = {
                "lines": [_line(ctx, line) for line in lines],
                "skipped": received - len(lines),
                "warnings": warnings[-10:],
                "tail": tail,
            }
            lines.clear()
            warnings.clear()
            received = 0
            yield batch
            await ctx.clock.sleep(BATCH_PAUSE_S)


async def _merged(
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


def _previous_runs(task: Task) -> dict[str, range]:
    """Return the times of the previous run of each container that was restarted in its pod."""
    return {
        status.name: range(
            status.previous_log_start_ms, status.log_start_ms or status.started_at_ms
        )
        for status in task.status.containers
        if status.restarts
    }


async def previous_run(ctx: ViewContext) -> Json:
    task = ctx.state.task(ctx.params.text("task"))
    return {"exists": bool(_previous_runs(task)) or task.previous.task_id in ctx.state.tasks}


def _line(ctx: ViewContext, line: LogLine) -> list[object]:
    text = line.data[:LINE_MAX_BYTES].decode(errors="replace")
    if len(line.data) > LINE_MAX_BYTES:
        text += f" … ({len(line.data) - LINE_MAX_BYTES} more bytes)"
    name = line.task_name
    if "@" in name:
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
    "stack_log_sources": View(stack_log_sources, ("services", "tasks"), throttle_s=1.0),
    "previous_run": View(previous_run, ("tasks",), throttle_s=1.0),
    "task_choices": View(task_choices, ("tasks", "services", "nodes"), throttle_s=1.0),
}
