"""A periodic task is retried after an expected error, and stops on a bug."""

import asyncio
from collections.abc import Iterator

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import InvalidInput, SwarmPyError, Unavailable
from swarmpy.manager.controllers.base import run_periodically


async def test_a_failed_step_is_retried() -> None:
    errors: Iterator[SwarmPyError] = iter([Unavailable("no leader"), InvalidInput("no key")])

    async def step() -> None:
        for error in errors:
            raise error
        raise AssertionError("a bug stops the task")

    with pytest.raises(AssertionError, match="a bug"):
        async with asyncio.timeout(5):
            await run_periodically(step, SystemClock(), 0.01, "step_failed")
    assert not list(errors)
