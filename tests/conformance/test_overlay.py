import asyncio
import random

import pytest

from swarmpy.daemon.clock import SystemClock
from tests.support.conformance.overlay import PROMISES, Promise
from tests.support.fakes.overlay import FakeOverlay
from tests.support.fakes.virtual_loop import run
from tests.support.netns_host import vxlan_overlay

BY_NAME = pytest.mark.parametrize(
    "promise", PROMISES, ids=lambda promise: getattr(promise, "__name__", "")
)


@BY_NAME
def test_fake_overlay(promise: Promise) -> None:
    async def main(_rng: random.Random) -> None:
        machine = FakeOverlay()
        await promise(lambda: machine)

    run(main, seed=1)


@pytest.mark.hosts
@BY_NAME
def test_vxlan_overlay(promise: Promise, machine: str) -> None:
    async def main() -> None:
        await promise(lambda: vxlan_overlay(machine, SystemClock()))

    asyncio.run(main())
