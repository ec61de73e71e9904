"""Runs a node's frequent writes in order, so that a slow disk does not block the event loop."""

import asyncio
import errno
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from typing import Final, Protocol

STALL_CHECK_S: Final = 0.5

type Write = Callable[[], object]


class DiskWriter(Protocol):
    """Writes run one at a time, in the order of the calls. Waiting for one raises its error."""

    async def write(self, key: str, work: Write) -> None:
        """Return once `work` has finished. It must replace or remove all that `key` stands for.

        On a stalled disk, raise OSError without waiting further. Such a write still runs later,
        unless it has not begun when the next one with its key is requested.
        """

    def write_later(self, key: str, work: Write) -> None:
        """Like `write`, without waiting: nothing depends on `work`, which handles its errors."""

    def write_blocking(self, work: Write) -> None:
        """Block the event loop until `work` has finished, however long that takes."""


class InlineWriter:
    """A `DiskWriter` without a thread, for simulations."""

    async def write(self, key: str, work: Write) -> None:
        self.write_later(key, work)

    def write_later(self, key: str, work: Write) -> None:
        del key
        work()

    def write_blocking(self, work: Write) -> None:
        work()


class ThreadWriter:
    """A `DiskWriter` with one thread. The process does not exit before its writes have finished."""

    def __init__(self, is_stalled: Callable[[], bool]) -> None:
        self._is_stalled = is_stalled
        self._thread = ThreadPoolExecutor(1, "disk writer")
        self._unfinished: dict[str, Future[object]] = {}
        """By key, the writes for which no caller waits any longer."""

    async def write(self, key: str, work: Write) -> None:
        queued = self._submit(key, work)
        finished = asyncio.wrap_future(queued)
        finished.add_done_callback(_ignore_error)
        try:
            while not finished.done():
                if self._is_stalled():
                    raise OSError(errno.ETIMEDOUT, "the disk is stalled")
                await asyncio.wait([finished], timeout=STALL_CHECK_S)
        finally:
            if not finished.done():
                self._unfinished[key] = queued
        finished.result()

    def write_later(self, key: str, work: Write) -> None:
        self._unfinished[key] = self._submit(key, work)

    def write_blocking(self, work: Write) -> None:
        self._thread.submit(work).result()

    def _submit(self, key: str, work: Write) -> Future[object]:
        if (superseded := self._unfinished.pop(key, None)) is not None:
            superseded.cancel()
        return self._thread.submit(work)


def _ignore_error(finished: asyncio.Future[object]) -> None:
    """Keep asyncio from logging the error of a write whose caller has already seen it fail."""
    if not finished.cancelled():
        finished.exception()
