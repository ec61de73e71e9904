"""The redirect of port 53 is repaired at the first check after a change of the kernel."""

import asyncio
import random

import pytest

from swarmpy.concurrency.task_group import TaskGroup
from swarmpy.daemon.clock import SystemClock
from swarmpy.dataplane.dns.server import DnsServer
from swarmpy.dataplane.host.dns_redirect import TABLE_PREFIX, Redirect
from tests.dataplane.namespaces import NetnsHost, require_namespaces

pytestmark = pytest.mark.slow


class SteppedClock(SystemClock):
    """Its time stands still, and a sleep lasts until `step` ends it."""

    def __init__(self):
        self._sleeping, self._waking = asyncio.Event(), asyncio.Event()

    def monotonic(self):
        return 0.0

    async def sleep(self, _seconds):
        self._sleeping.set()
        await self._waking.wait()
        self._waking.clear()

    async def step(self):
        """End the current sleep, and wait for the next."""
        await self._sleeping.wait()
        self._sleeping.clear()
        self._waking.set()
        await self._sleeping.wait()


@pytest.fixture
def host():
    require_namespaces()
    found = NetnsHost("dns")
    yield found
    found.remove()


async def test_only_a_change_of_the_kernel_causes_a_repair(host, monkeypatch):
    applied, apply = [], Redirect.apply

    def counting_apply(redirect, gateways):
        applied.append(gateways)
        apply(redirect, gateways)

    monkeypatch.setattr(Redirect, "apply", counting_apply)
    clock = SteppedClock()
    server = DnsServer("swarm", clock, random.Random(1))
    with host.entered():
        async with TaskGroup() as group:
            running = group.create_task(server.run())
            await asyncio.sleep(0)
            assert await server.serve("network", "127.0.0.2") == ""
            await clock.step()
            applied.clear()
            for _ in range(10):
                await clock.step()
            assert applied == []
            host.run("nft", "flush", "ruleset")
            await clock.step()
            assert TABLE_PREFIX in host.run("nft", "list", "tables")
            running.cancel()
