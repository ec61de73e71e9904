"""A cancel scope aborts its block with the given error, and does not hide other cancellations."""

import asyncio

import pytest

from swarmpy.errors import NotFound, NotLeader, WrongState
from swarmpy.manager.cancel_scope import CancelScope, CancelScopeGroup, run_until_first_done
from tests.manager.stopped_clock import settle


async def forever() -> None:
    await asyncio.Event().wait()


async def test_cancel_aborts_the_block_with_the_first_error() -> None:
    scope = CancelScope()

    async def hold() -> None:
        async with scope.enter():
            await forever()

    task = asyncio.create_task(hold())
    await settle()
    scope.cancel(NotLeader.ask("m2"))
    scope.cancel(WrongState("too late"))
    with pytest.raises(NotLeader):
        await task


async def test_an_already_cancelled_scope_raises_on_entry() -> None:
    scope = CancelScope()
    scope.cancel(NotFound("gone"))
    with pytest.raises(NotFound):
        async with scope.enter():
            pytest.fail("the block must not run")


async def test_task_cancellation_propagates() -> None:
    scope = CancelScope()

    async def hold() -> None:
        async with scope.enter():
            await forever()

    task = asyncio.create_task(hold())
    await settle()
    task.cancel()
    with pytest.raises(asyncio.CancelledError):
        await task


async def test_a_timeout_inside_the_block_propagates() -> None:
    with pytest.raises(TimeoutError):
        async with CancelScope().enter():
            raise TimeoutError


async def test_a_group_cancels_current_and_later_scopes() -> None:
    scopes = CancelScopeGroup()

    async def hold() -> None:
        async with scopes.enter():
            await forever()

    tasks = [asyncio.create_task(hold()) for _ in range(3)]
    await settle()
    scopes.cancel(NotLeader.ask(""))
    results = await asyncio.gather(*tasks, hold(), return_exceptions=True)
    assert all(isinstance(result, NotLeader) for result in results)


async def test_the_first_coroutine_to_finish_cancels_the_others() -> None:
    cancelled = asyncio.Event()

    async def other() -> None:
        try:
            await forever()
        finally:
            cancelled.set()

    await run_until_first_done(asyncio.sleep(0), other())
    assert cancelled.is_set()


async def test_the_first_error_is_raised_unwrapped() -> None:
    async def fail() -> None:
        raise NotFound("gone")

    with pytest.raises(NotFound):
        await run_until_first_done(fail(), forever())


async def test_a_bug_is_not_hidden() -> None:
    async def crash() -> None:
        raise ZeroDivisionError

    with pytest.raises(ExceptionGroup):
        await run_until_first_done(crash(), forever())
