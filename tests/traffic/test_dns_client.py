"""The runtime and the agent's DNS loop use one client concurrently."""

import asyncio
import itertools

import pytest

from swarmpy.daemon.clock import SystemClock
from swarmpy.traffic import protocol
from swarmpy.traffic.clients import DnsClient


class Link:
    """Applies orders as they are sent, and replies later."""

    def __init__(self):
        self.restorers, self.listening = [], set()

    async def call(self, order):
        match order():
            case protocol.ServeDns(network_id):
                self.listening.add(network_id)
            case protocol.KeepDns(network_ids):
                self.listening &= network_ids
        await asyncio.sleep(0)
        return "", True


@pytest.mark.parametrize(
    "steps", list(itertools.permutations(["serve", "keep", "restore"])), ids="-".join
)
async def test_a_listener_that_is_closed_while_it_opens_is_opened_again(steps):
    link = Link()
    client = DnsClient(link, "local", SystemClock())
    await client.serve("old", "10.0.0.254")

    async def run(step):
        if step == "serve":
            await client.serve("new", "10.0.1.254")
        elif step == "keep":
            await client.keep(())
        else:
            await link.restorers[0]()

    await asyncio.gather(*map(run, steps))
    await client.keep({"old", "new"})
    await client.serve("old", "10.0.0.254")
    await client.serve("new", "10.0.1.254")
    assert link.listening == {"old", "new"}
    await client.keep(())
    assert not link.listening
