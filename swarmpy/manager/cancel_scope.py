"""Cancel scopes: abort a block with a given error, for example on loss of leadership."""

from __future__ import annotations

import asyncio
from collections.abc import AsyncIterator, Coroutine, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from swarmpy.errors import SwarmPyError
from swarmpy.task_group import TaskGroup


class Leash:
    """Wraps a block so that another task can abort it with an error.

    Cancellation uses `asyncio.timeout`, so an unrelated cancellation that arrives at the same time
    is not swallowed.
    """

    def __init__(self) -> None:
        self._error: SwarmPyError | None = None
        self._timeout: asyncio.Timeout | None = None

    def pull(self, error: SwarmPyError) -> None:
        """Abort the block with `error`, now or when it is entered. The first error wins."""
        if self._error is not None:
            return
        self._error = error
        if self._timeout is not None:
            self._timeout.reschedule(0)

    @asynccontextmanager
    async def held(self) -> AsyncIterator[None]:
        """Run the block until it finishes or the scope is cancelled."""
        if self._error is not None:
            raise self._error
        self._timeout = asyncio.timeout(None)
        try:
            async with self._timeout:
                yield
        except TimeoutError:
            if not self._timeout.expired():
                raise
            raise self._reason() from None
        finally:
            self._timeout = None

    def _reason(self) -> SwarmPyError:
        assert self._error is not None, "the timeout expires only on cancellation"
        return self._error


class Leashes:
    """A set of cancel scopes that are cancelled together."""

    def __init__(self) -> None:
        self._held: dict[Leash, None] = {}  # not a set: simulations need a deterministic order
        self._error: SwarmPyError | None = None

    @contextmanager
    def added(self, leash: Leash) -> Iterator[Leash]:
        """Add a scope to the group for the duration of the block."""
        if self._error is not None:
            leash.pull(self._error)
        self._held[leash] = None
        try:
            yield leash
        finally:
            self._held.pop(leash, None)

    @asynccontextmanager
    async def held(self) -> AsyncIterator[None]:
        """Run a block in a new scope that belongs to the group."""
        with self.added(Leash()) as leash:
            async with leash.held():
                yield

    def pull(self, error: SwarmPyError) -> None:
        """Abort every running block, and every later block when it is entered."""
        self._error = error
        for leash in self._held:
            leash.pull(error)


async def until_first_ends(*works: Coroutine[Any, Any, None]) -> None:
    """Run the coroutines until one returns or fails, then cancel the others.

    Raises:
        SwarmPyError: the first one raised, unwrapped. Any other exception is a bug and is raised in
            an ExceptionGroup.
    """
    ended = asyncio.Event()
    errors: list[SwarmPyError] = []

    async def run(work: Coroutine[Any, Any, None]) -> None:
        try:
            await work
        except SwarmPyError as error:
            errors.append(error)
        finally:
            ended.set()

    async with TaskGroup() as group:
        tasks = [group.create_task(run(work)) for work in works]
        await ended.wait()
        for task in tasks:
            task.cancel()
    if errors:
        raise errors[0]
