"""LoopThread: ordering, cancellation, and independence from the main loop."""

import asyncio
import itertools
import threading
import time
from collections.abc import AsyncIterator

import pytest

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.roles.threads import POSTS_PER_ITERATION, LoopThread


@pytest.fixture
async def side() -> AsyncIterator[LoopThread]:
    loop = LoopThread("beside")
    async with loop.running():
        yield loop


async def test_work_runs_on_the_thread_and_returns_its_result(side: LoopThread) -> None:
    async def work() -> str:
        await asyncio.sleep(0)
        return threading.current_thread().name

    assert await side.run(work()) == "beside"


async def test_exceptions_propagate_to_the_caller(side: LoopThread) -> None:
    async def work() -> None:
        raise ValueError("no")

    with pytest.raises(ValueError, match="no"):
        await side.run(work())


async def test_posted_callbacks_run_before_the_result_is_returned(
    side: LoopThread,
) -> None:
    ran: list[int] = []
    count = 3 * POSTS_PER_ITERATION

    async def work() -> None:
        for number in range(count):
            side.post(lambda number=number: ran.append(number))  # type: ignore[misc]

    await side.run(work())
    assert ran == list(range(count))


async def test_many_posts_do_not_starve_the_main_loop(side: LoopThread) -> None:
    turns: list[int] = []
    ran: list[int] = []

    async def work() -> None:
        for number in range(10 * POSTS_PER_ITERATION):
            side.post(lambda number=number: ran.append(number))  # type: ignore[misc]

    async def observe() -> None:
        while len(ran) < 10 * POSTS_PER_ITERATION:
            turns.append(len(ran))
            await asyncio.sleep(0)

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(side.run(work()))
        tasks.create_task(observe())
    assert max(b - a for a, b in itertools.pairwise(turns)) <= 2 * POSTS_PER_ITERATION


async def test_a_cancelled_caller_waits_until_the_work_has_ended(side: LoopThread) -> None:
    begun, steps = threading.Event(), list[str]()

    async def work() -> None:
        begun.set()
        try:
            await asyncio.Event().wait()
        finally:
            await asyncio.sleep(0.02)
            steps.append("tidied up")

    caller = asyncio.create_task(side.run(work()))
    await asyncio.to_thread(begun.wait)
    caller.cancel()
    with pytest.raises(asyncio.CancelledError):
        await caller
    assert steps == ["tidied up"]


async def test_the_thread_can_run_work_on_the_main_loop(side: LoopThread) -> None:
    async def on_main() -> str:
        return threading.current_thread().name

    async def work() -> str:
        return await side.run_on_main(on_main())

    assert await side.run(work()) == threading.current_thread().name


async def test_a_stalled_main_loop_does_not_delay_the_thread(side: LoopThread) -> None:
    gaps: list[float] = []

    async def work() -> None:
        last = time.monotonic()
        for _ in range(40):
            await asyncio.sleep(0.01)
            now = time.monotonic()
            gaps.append(now - last)
            last = now

    async with asyncio.TaskGroup() as tasks:
        tasks.create_task(side.run(work()))
        await asyncio.sleep(0.05)
        time.sleep(0.3)
    assert max(gaps) < 0.2


async def test_a_failed_callback_is_reported_and_later_ones_still_run(
    side: LoopThread, caplog: pytest.LogCaptureFixture
) -> None:
    ran: list[str] = []

    def fail() -> None:
        raise ZeroDivisionError

    async def work() -> None:
        side.post(fail)
        side.post(lambda: ran.append("after"))

    await side.run(work())
    with pytest.raises(AssertionError, match="posted to the main loop failed"):
        await side.wait_for_failure()
    assert ran == ["after"]
    assert "ZeroDivisionError" in caplog.text


async def test_cancellation_during_startup_leaves_no_thread() -> None:
    async def live() -> None:
        async with LoopThread("short-lived").running():
            await asyncio.Event().wait()

    for turns in range(5):
        living = asyncio.get_running_loop().create_task(live())
        for _ in range(turns):
            await asyncio.sleep(0)
        living.cancel()
        await asyncio.wait([living])
    assert "short-lived" not in {thread.name for thread in threading.enumerate()}


async def test_a_second_cancellation_does_not_fail_the_thread():
    thread, started, may_end = LoopThread("test"), threading.Event(), threading.Event()

    async def work():
        started.set()
        may_end.wait(30)

    async with thread.running(), TaskGroup() as group:
        failure = group.create_task(thread.wait_for_failure())
        caller = group.create_task(thread.run(work()))
        await asyncio.to_thread(started.wait)
        while caller.cancel():
            await asyncio.sleep(0)
        may_end.set()
        await thread.run(asyncio.sleep(0))
        assert failure.cancel(), "it still waits"
