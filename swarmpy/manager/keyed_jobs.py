"""Runs the background jobs that the rows of a table call for, each under a key."""

import asyncio
from collections.abc import Callable, Coroutine, Hashable, Iterable
from typing import Any

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.store.store import Store

type Job = Callable[[], Coroutine[Any, Any, None]]
type KeyedJob = tuple[Hashable, Job]


async def run_keyed_jobs(
    store: Store, table: str, jobs: Callable[[], Iterable[KeyedJob]], name: str
) -> None:
    """After each change to `table`, start the new keys of `jobs` and cancel those that are gone.

    A job that has finished is not started again while its key remains.
    """
    running: dict[Hashable, asyncio.Task[None]] = {}
    with store.watching((table,)) as watch:
        async with TaskGroup() as group:
            while True:
                await watch.ready()
                watch.take()
                wanted = dict(jobs())
                for key in [key for key in running if key not in wanted]:
                    running.pop(key).cancel()
                for key, job in wanted.items():
                    if key not in running:
                        running[key] = group.create_task(job(), name=name)
