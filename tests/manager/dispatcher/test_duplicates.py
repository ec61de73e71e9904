"""A second host with a node's identity does not take its session, and is reported."""

from dataclasses import replace

import pytest

from swarmpy.errors import Unavailable, WrongState
from swarmpy.manager.context import HEARTBEAT_S
from swarmpy.manager.dispatcher.duplicates import FORGET_AFTER_S, Duplicates
from tests.manager.fake_agent import FakeAgent
from tests.manager.one_manager import hello, worker
from tests.manager.stopped_clock import settle

FIRST, SECOND = "w1", "10.0.0.2"  # the fixture records a node's name as its address
CLONES = [
    pytest.param({"address": SECOND}, id="own address"),
    pytest.param({"source": SECOND, "is_lost": True}, id="the original's address"),
    pytest.param({"source": SECOND}, id="behind another NAT"),
]


def request(address=FIRST, source="", *, is_lost=False, is_duplicate=False):
    message = hello("w1")
    message.address, message.is_duplicate = address, is_duplicate
    message.description.missing_addresses.extend([address] * is_lost)
    return replace(worker("w1"), source=source or address), message


async def connect(swarm, **host):
    peer, message = request(**host)
    agent = FakeAgent(peer)
    agent.send(hello=message)
    swarm.run(agent.run_session(swarm.agents, swarm.leader_state))
    await settle()
    return agent


async def run_for(swarm, seconds, agent, **retrying):
    """Send heartbeats, while another host retries. Return the latter's last attempt."""
    for _ in range(int(seconds / HEARTBEAT_S) + 1):
        await swarm.clock.advance(HEARTBEAT_S)
        attempt = await connect(swarm, **retrying) if retrying else None
        agent.heartbeat(swarm.ctx.now_ms)
        await settle()
    return attempt


def node(swarm):
    return swarm.ctx.store.view.nodes.get("w1")


@pytest.mark.parametrize("clone", CLONES)
async def test_a_clone_is_refused_and_reported_until_it_stops(swarm, clone):
    original = await connect(swarm)
    first = (await connect(swarm, **clone)).error
    assert (type(first), first.fields) == (Unavailable, {"reason": "DuplicateNode"})
    assert not node(swarm).status.faults
    refused = await run_for(swarm, 12, original, **clone)
    assert isinstance(refused.error, WrongState)
    assert (refused.received, original.error, node(swarm).status.address) == ([], None, FIRST)
    [fault] = node(swarm).status.faults
    assert FIRST in fault.cause
    assert f"{SECOND}, run swarmpy leave" in fault.remedy
    await run_for(swarm, FORGET_AFTER_S, original)
    assert not node(swarm).status.faults
    assert [event.reason for event in swarm.ctx.store.view.events].count("DuplicateNode") == 1


async def test_a_restarted_node_replaces_its_open_session_at_once(swarm):
    await connect(swarm)
    assert "welcome" in (await connect(swarm)).kinds()


async def test_a_node_that_was_stopped_moves_at_once_but_a_known_clone_does_not(swarm):
    (await connect(swarm)).disconnect()
    await settle()
    assert isinstance((await connect(swarm, address=SECOND, is_duplicate=True)).error, WrongState)
    assert "welcome" in (await connect(swarm, address="10.0.0.3")).kinds()


async def test_a_node_whose_old_session_is_silent_moves_without_an_alarm(swarm):
    swarm.run(swarm.leader_state.liveness.run())
    await connect(swarm)
    assert isinstance((await connect(swarm, address=SECOND)).error, Unavailable)
    await swarm.clock.advance(4 * HEARTBEAT_S)
    moved = await connect(swarm, address=SECOND)
    await run_for(swarm, 4, moved)
    assert (moved.error, node(swarm).status.address, node(swarm).status.faults) == (
        None,
        SECOND,
        [],
    )


async def test_the_original_replaces_a_clone_that_connected_first_with_its_address(swarm):
    await connect(swarm, source=SECOND, is_lost=True)
    assert "welcome" in (await connect(swarm)).kinds()


@pytest.mark.parametrize("clone", CLONES[:2])
async def test_a_new_leader_prefers_the_recorded_address_and_keeps_the_fault(swarm, clone):
    await run_for(swarm, 12, await connect(swarm), **clone)
    duplicates = Duplicates(swarm.ctx)
    with pytest.raises(Unavailable):
        duplicates.admit(*request(**clone))
    assert duplicates.admit(*request()).address == FIRST
    assert len(duplicates.faults(node(swarm))) == 1


async def test_a_refused_host_that_is_admitted_later_is_no_duplicate(swarm):
    original = await connect(swarm)
    await run_for(swarm, FORGET_AFTER_S, original, address=SECOND)
    original.disconnect()
    await settle()
    await run_for(swarm, 1, await connect(swarm, address=SECOND))
    assert (node(swarm).status.address, list(node(swarm).status.faults)) == (SECOND, [])
