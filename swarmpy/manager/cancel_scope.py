"""Cancel scopes: abort a block with a given error, for example on loss of leadership."""

import asyncio
from collections.abc import AsyncIterator, Coroutine, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.errors import SwarmPyError


class CancelScope:
    """Wraps a block so that another task can abort it with an error.

    Cancellation uses `asyncio.timeout`, so an unrelated cancellation that arrives at the same time
    is not swallowed.
    """

    def __init__(self) -> None:
        self._error: SwarmPyError | None = None
        self._timeout: asyncio.Timeout | None = None

    def cancel(self, error: SwarmPyError) -> None:
        """Abort the block with `error`, now or when it is entered. The first error wins."""
        if self._error is not None:
            return
        self._error = error
        if self._timeout is not None:
            self._timeout.reschedule(0)

    @asynccontextmanager
    async def enter(self) -> AsyncIterator[None]:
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


class CancelScopeGroup:
    """A set of cancel scopes that are cancelled together."""

    def __init__(self) -> None:
        self._scopes: dict[
            CancelScope, None
        ] = {}  # not a set: simulations need a deterministic order
        self._error: SwarmPyError | None = None

    @contextmanager
    def include(self, scope: CancelScope) -> Iterator[CancelScope]:
        """Add a scope to the group for the duration of the block."""
        if self._error is not None:
            scope.cancel(self._error)
        self._scopes[scope] = None
        try:
            yield scope
        finally:
            self._scopes.pop(scope, None)

    @asynccontextmanager
    async def enter(self) -> AsyncIterator[None]:
        """Run a block in a new scope that belongs to the group."""
        with self.include(CancelScope()) as scope:
            async with scope.enter():
                yield

    def cancel(self, error: SwarmPyError) -> None:
        """Abort every running block, and every later block when it is entered."""
        self._error = error
        for scope in self._scopes:
            scope.cancel(error)


async def run_until_first_done(*coroutines: Coroutine[Any, Any, None]) -> None:
    """Run the coroutines until one returns or fails, then cancel the others.

    Raises:
        SwarmPyError: the first one raised, unwrapped. Any other exception is a bug and is raised in
            an ExceptionGroup.
    """
    done = asyncio.Event()
    errors: list[SwarmPyError] = []

    async def run(coroutine: Coroutine[Any, Any, None]) -> None:
        try:
            await coroutine
        except SwarmPyError as error:
            errors.append(error)
        finally:
            done.set()

    async with TaskGroup() as group:
        tasks = [group.create_task(run(coroutine)) for coroutine in coroutines]
        await done.wait()
        for task in tasks:
            task.cancel()
    if errors:
        raise errors[0]
