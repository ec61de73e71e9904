import asyncio
import gc

import pytest

from swarmpy.concurrency.task_group import TaskGroup, shielded, uninterrupted


async def fail(at: asyncio.Event) -> None:
    await at.wait()
    raise OSError("broken")


async def retrying(at: asyncio.Event, turns: list[str]) -> None:
    """Retry after a failure, as sessions and watches do."""
    for turn in ("first", "second"):
        turns.append(turn)
        try:
            async with TaskGroup() as group:
                group.create_task(fail(at))
        except* OSError:
            pass


async def test_a_failure_is_raised_without_a_cancellation() -> None:
    at, turns = asyncio.Event(), list[str]()
    at.set()
    await retrying(at, turns)
    assert turns == ["first", "second"]


@pytest.mark.parametrize("is_failure_first", [True, False])
async def test_a_cancellation_wins_over_a_simultaneous_failure(
    is_failure_first: bool,
) -> None:
    at, turns = asyncio.Event(), list[str]()
    task = asyncio.create_task(retrying(at, turns))
    await asyncio.sleep(0)
    await asyncio.sleep(0)
    (at.set if is_failure_first else task.cancel)()
    (task.cancel if is_failure_first else at.set)()
    with pytest.raises(asyncio.CancelledError):
        await task
    assert turns == ["first"]


async def test_a_timeout_wins_over_a_simultaneous_failure() -> None:
    async def fails_on_cancellation() -> None:
        try:
            await asyncio.sleep(60)
        finally:
            raise OSError("broken")

    with pytest.raises(TimeoutError):
        async with asyncio.timeout(0.01), TaskGroup() as group:
            group.create_task(fails_on_cancellation())


async def test_a_group_inside_another_fails_alone() -> None:
    at = asyncio.Event()
    at.set()
    async with TaskGroup() as outer:
        outer.create_task(asyncio.sleep(0))
        with pytest.raises(ExceptionGroup):
            async with TaskGroup() as inner:
                inner.create_task(fail(at))


@pytest.mark.parametrize("protect", [shielded, uninterrupted])
async def test_protected_work_gives_its_result_or_error(protect):
    loop = asyncio.get_running_loop()
    assert await protect(loop.run_in_executor(None, int, "7")) == 7
    with pytest.raises(ValueError, match="seven"):
        await protect(loop.run_in_executor(None, int, "seven"))


@pytest.mark.parametrize(("protect", "waits"), [(shielded, False), (uninterrupted, True)])
async def test_protected_work_outlives_its_caller_and_fails_silently(protect, waits):
    loop, logged = asyncio.get_running_loop(), []
    loop.set_exception_handler(lambda _, context: logged.append(context["message"]))
    work = loop.create_future()
    caller = loop.create_task(protect(work))
    await asyncio.sleep(0)

    caller.cancel()
    await asyncio.wait([caller], timeout=0.05)
    assert (caller.done(), work.done()) == (not waits, False)
    work.set_exception(OSError("broken"))
    await asyncio.wait([work, caller])

    assert caller.cancelled()
    del work, caller
    gc.collect()
    assert logged == []
