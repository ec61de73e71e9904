"""Cancellation: a TaskGroup that never loses one, and ways to protect work from one."""

import asyncio
from collections.abc import AsyncIterator, Awaitable, Iterable
from contextlib import asynccontextmanager
from types import TracebackType
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    TaskGroup = asyncio.TaskGroup  # noqa: TID251  the only allowed use
else:

    class TaskGroup(asyncio.TaskGroup):  # noqa: TID251  as above
        """Propagates an outer cancellation even if a task fails in the same loop iteration.

        asyncio's TaskGroup raises the task's error in that case and cancels the caller again
        (https://github.com/python/cpython/issues/116720). A caller that retries on errors gets that
        cancellation only after the retry has started.
        """

        async def __aexit__(
            self,
            kind: type[BaseException] | None,
            error: BaseException | None,
            traceback: TracebackType | None,
        ) -> None:
            task = self._parent_task
            try:
                await super().__aexit__(kind, error, traceback)
            except BaseExceptionGroup as failures:
                if task.cancelling():
                    await asyncio.sleep(0)  # take the cancellation here, not in later cleanup
                    raise asyncio.CancelledError from failures
                raise


@asynccontextmanager
async def raising_first_error() -> AsyncIterator[TaskGroup]:
    """Yield a TaskGroup that raises its first error itself, instead of an ExceptionGroup."""
    try:
        async with TaskGroup() as group:
            yield group
    except ExceptionGroup as errors:
        first = errors.exceptions[0]
        raise first from first.__cause__


async def cancel_and_wait(tasks: Iterable[asyncio.Task[Any]]) -> None:
    """Cancel tasks of a TaskGroup and wait until they have ended. The group gets their errors."""
    if pending := [task for task in tasks if task.cancel()]:
        await asyncio.wait(pending)


async def shielded[T](work: Awaitable[T]) -> T:
    """Await `work`. If the caller is cancelled, it goes on, and this caller discards its outcome.

    `asyncio.shield` logs a later error as unhandled, even if another caller handles it.
    """
    future = asyncio.ensure_future(work)  # noqa: TID251  it must outlive a cancelled caller
    try:
        if not future.done():
            await asyncio.wait([future])
    except asyncio.CancelledError:
        future.add_done_callback(lambda done: done.cancelled() or done.exception())
        raise
    return future.result()


async def uninterrupted[T](future: asyncio.Future[T]) -> T:
    """Await `future`, and delay a cancellation of the caller until it is done."""
    try:
        return await shielded(future)
    except asyncio.CancelledError:
        await asyncio.wait([future])
        raise
