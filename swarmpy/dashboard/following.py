"""Turns a fast source, such as a watch or a log, into a paced stream for the browser."""

import asyncio
from collections.abc import AsyncGenerator, Awaitable, Callable
from contextlib import aclosing

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.dashboard.views import Json, ViewContext
from swarmpy.errors import SwarmPyError, Unavailable

PAUSE_MIN_S, PAUSE_MAX_S = 0.2, 5.0
PAUSE_PER_BUSY_S = 4
RETRY_S = 2.0


async def newest[T](source: AsyncGenerator[T], refresh_s: float | None = None) -> AsyncGenerator[T]:
    """Read `source` at its own pace, and yield its newest item whenever the caller is ready.

    With `refresh_s`, an item is repeated after that time. The source's error is raised last.
    """
    items: list[T] = []
    errors: list[SwarmPyError] = []
    changed = asyncio.Event()
    is_new = False

    async def read() -> None:
        nonlocal is_new
        try:
            async with aclosing(source):
                async for item in source:
                    items[:], is_new = [item], True
                    changed.set()
        except SwarmPyError as error:
            errors.append(error)
        changed.set()

    async with TaskGroup() as group:
        reader = group.create_task(read())
        try:
            while is_new or not reader.done():
                try:
                    async with asyncio.timeout(refresh_s):
                        await changed.wait()
                except TimeoutError:
                    is_new = bool(items)
                changed.clear()
                if is_new:
                    is_new = False
                    yield items[0]
        except GeneratorExit:  # the task group would wrap it in an exception group
            reader.cancel()
            return
    if errors:
        raise errors[0]


async def rendered[T](
    ctx: ViewContext,
    open_source: Callable[[], AsyncGenerator[T]],
    render: Callable[[T], Awaitable[Json]],
    refresh_s: float | None = None,
) -> AsyncGenerator[Json]:
    """Yield each different model of a watch. It is opened again while no manager responds."""
    sent: Json | None = None
    while True:
        try:
            async with aclosing(newest(open_source(), refresh_s)) as states:
                async for state in states:
                    started_s = ctx.clock.monotonic()
                    model = await render(state)
                    busy_s = ctx.clock.monotonic() - started_s
                    if model != sent:
                        yield (sent := model)
                    await ctx.clock.sleep(min(PAUSE_MIN_S + busy_s * PAUSE_PER_BUSY_S, PAUSE_MAX_S))
        except Unavailable:  # the page's banner reports it
            pass
        await ctx.clock.sleep(RETRY_S)
