"""Fixture: a running leader with two workers in its store and a manually advanced clock."""

from collections.abc import AsyncIterator

import pytest

from tests.manager.fake_agent import Swarm
from tests.manager.one_manager import leader_context, put
from tests.support import builders


@pytest.fixture
async def swarm() -> AsyncIterator[Swarm]:
    ctx = await leader_context()
    await put(ctx.store, nodes=[builders.node("w1"), builders.node("w2")])
    swarm = Swarm(ctx)
    yield swarm
    await swarm.close()
