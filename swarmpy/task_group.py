"""A group of tasks in which a cancellation is never lost."""

from __future__ import annotations

import asyncio
import sys
from types import TracebackType
from typing import TYPE_CHECKING

_CANCELS_ANEW = sys.version_info >= (3, 13)

if TYPE_CHECKING:
    TaskGroup = asyncio.TaskGroup  # noqa: TID251  this is the one that all others use
else:

    class TaskGroup(asyncio.TaskGroup):  # noqa: TID251  as above
        """Whoever cancels is heard at once, even if a task fails in the same turn.

        Python's own raises the failure then. A caller that answers failures with another attempt
        never knew that it was to end (https://github.com/python/cpython/issues/116720); as of
        3.13 it is cancelled anew, when that attempt has begun.
        """

        async def __aexit__(
            self,
            kind: type[BaseException] | None,
            error: BaseException | None,
            traceback: TracebackType | None,
        ) -> None:
            task, was_counted = self._parent_task, self._parent_cancel_requested
            try:
                await super().__aexit__(kind, error, traceback)
            except BaseExceptionGroup as failures:
                if self._parent_cancel_requested and not (was_counted or _CANCELS_ANEW):
                    task.uncancel()  # by the group itself while it waited; nobody else's
                if task.cancelling():
                    if _CANCELS_ANEW:
                        await asyncio.sleep(0)  # here, and not in whatever cleans up next
                    raise asyncio.CancelledError from failures
                raise
