"""Runs servers on their own threads, so that a busy main loop cannot delay them.

`LoopThread` is an event loop on a separate thread:

    main loop                                     loop thread
    await thread.run(work) ──── as a task ──────> work
                           <─── in order ──────── thread.post(function), and the result of work
                           <─── as a task ─────── await thread.run_on_main(work)
"""

import asyncio
import threading
from collections import deque
from collections.abc import AsyncIterator, Callable, Coroutine
from contextlib import asynccontextmanager
from typing import Any

from swarmpy.concurrency.task_group import shielded

POSTS_PER_ITERATION = 256
"""Posted callbacks that run before the main loop gets to do other work."""
BLOCKED_S = 2.0


class LoopThread:
    """An event loop on its own thread. Enter `running` on the main loop before any other call."""

    def __init__(self, name: str) -> None:
        self._name = name
        self._posts: deque[Callable[[], object]] = deque()
        self._pinged_at_s: float | None = None
        """When `is_blocked` sent the callback that the thread has not run yet."""

    @asynccontextmanager
    async def running(self) -> AsyncIterator[None]:
        """Run the thread for the duration of the block. All its work must have finished
        by the end.
        """
        self._main_loop = asyncio.get_running_loop()
        self._failed = asyncio.Event()
        ready = threading.Event()
        thread = threading.Thread(target=self._run_thread, args=(ready,), name=self._name)
        thread.start()
        try:
            await asyncio.to_thread(ready.wait)
            yield
        finally:
            ready.wait()  # blocks only briefly, if the caller was cancelled during startup
            self._thread_loop.call_soon_threadsafe(self._thread_loop.stop)
            await asyncio.to_thread(thread.join)
            self._run_posts()

    def _run_thread(self, ready: threading.Event) -> None:
        with asyncio.Runner() as runner:
            self._thread_loop = runner.get_loop()
            self._thread_loop.call_soon(ready.set)
            self._thread_loop.run_forever()

    async def run[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work` on the thread and return its result. Call this from the main loop.

        Cancelling the caller cancels the work and waits for it to finish. All callbacks posted
        before the work finished have run when this returns.
        """
        return await _run_on(self._thread_loop, work, self.post)

    async def run_on_main[T](self, work: Coroutine[Any, Any, T]) -> T:
        """Run `work` on the main loop and return its result. Call this from the thread."""
        return await _run_on(self._main_loop, work, self._thread_loop.call_soon_threadsafe)

    def is_blocked(self) -> bool:
        """Return whether the thread has run nothing since an earlier call, `BLOCKED_S` ago."""

        def respond() -> None:
            self._pinged_at_s = None

        now_s, pinged_at_s = self._main_loop.time(), self._pinged_at_s
        if pinged_at_s is not None:
            return now_s - pinged_at_s >= BLOCKED_S
        self._pinged_at_s = now_s
        self._thread_loop.call_soon_threadsafe(respond)
        return False

    def post(self, function: Callable[[], object]) -> None:
        """Schedule `function` on the main loop, in FIFO order. Call this from the thread."""
        self._posts.append(function)
        if len(self._posts) == 1:
            self._main_loop.call_soon_threadsafe(self._run_posts)

    async def call_on_main[T](self, function: Callable[[], T]) -> T:
        """Post `function` and return its result. Call this from the thread."""
        thread_loop = asyncio.get_running_loop()
        future: asyncio.Future[T] = thread_loop.create_future()

        def set_result(result: T) -> None:
            if not future.done():
                future.set_result(result)

        self.post(lambda: thread_loop.call_soon_threadsafe(set_result, function()))
        return await future

    async def wait_for_failure(self) -> None:
        """Raise AssertionError once a posted callback fails, as later ones may depend on it."""
        await self._failed.wait()
        raise AssertionError("a callback posted to the main loop failed; see the log")

    def _run_posts(self) -> None:
        for _ in range(POSTS_PER_ITERATION):
            if not self._posts:
                return
            self._run_oldest_post()
        self._main_loop.call_soon(self._run_posts)

    def _run_oldest_post(self) -> None:
        succeeded = False
        try:
            self._posts[0]()
            succeeded = True
        finally:
            self._posts.popleft()  # last, so that `post` skips the wakeup while a callback runs
            if not succeeded:
                self._failed.set()
                self._main_loop.call_soon(self._run_posts)


async def _run_on[T](
    loop: asyncio.AbstractEventLoop,
    work: Coroutine[Any, Any, T],
    call_back: Callable[[Callable[[], object]], object],
) -> T:
    done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
    tasks: list[asyncio.Task[T]] = []

    def begin() -> None:
        task = loop.create_task(work)
        tasks.append(task)
        task.add_done_callback(lambda _: call_back(lambda: done.set_result(None)))

    def cancel() -> None:
        tasks[0].cancel()

    loop.call_soon_threadsafe(begin)
    try:
        await shielded(done)
    except asyncio.CancelledError:
        loop.call_soon_threadsafe(cancel)
        await shielded(done)  # a second cancellation must not cancel the future
        if not tasks[0].cancelled():
            tasks[0].exception()  # mark it as retrieved; the cancellation takes precedence
        raise
    return tasks[0].result()
