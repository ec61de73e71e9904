"""What keeps a manager from one of its duties once is tried again."""

from __future__ import annotations

import asyncio
from collections.abc import Iterator

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.errors import InvalidInput, SwarmPyError, Unavailable
from swarmpy.manager.controllers.base import repeat


async def test_a_look_that_is_hindered_is_taken_again() -> None:
    hindered: Iterator[SwarmPyError] = iter([Unavailable("no leader"), InvalidInput("no key")])

    async def look() -> None:
        for error in hindered:
            raise error
        raise AssertionError("a bug ends the duty")

    with pytest.raises(AssertionError, match="a bug"):
        async with asyncio.timeout(5):
            await repeat(look, SystemClock(), 0.0, "hindered")
    assert not list(hindered)
