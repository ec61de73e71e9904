"""A manager learns whether a node's session is live, or only still open."""

import pytest

from swarmpy.daemon.superseded.peers import ping_node
from swarmpy.pb.dispatcher_pb2 import PingNodeRequest
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.machine import API_PORT
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow


def simulate(scenario):
    async def main(_rng):
        async with Swarm(1, managers=3, workers=2) as swarm:
            await swarm.run_for(10)
            await scenario(swarm)

    run(main, 1)


async def ping(swarm, caller, node_id, history_id=""):
    transport = MemoryTransport(swarm.world.network, caller, swarm.hosts[caller].identity)
    managers = [f"{name}:{API_PORT}" for name in swarm.world.managers]
    request = PingNodeRequest(node_id=node_id, history_id=history_id)
    return await ping_node(transport, managers, request)


def test_only_the_managers_of_the_same_history_learn_that_a_node_is_live():
    async def scenario(swarm):
        for caller in swarm.world.managers:
            assert await ping(swarm, caller, "w1")
        assert not await ping(swarm, "m1", "w1", history_id="another")
        assert not await ping(swarm, "w2", "w1")
        assert not await ping(swarm, "m1", "unknown")

    simulate(scenario)


def test_a_session_that_is_only_still_open_is_not_live():
    async def scenario(swarm):
        leader = swarm.leader()
        swarm.partition("w1", leader.name)
        assert "w1" in leader.daemon.manager.leader_state().sessions
        assert not await ping(swarm, leader.name, "w1")

    simulate(scenario)


def test_a_daemon_that_has_just_stopped_for_a_restore_is_not_live():
    async def scenario(swarm):
        assert await ping(swarm, "m1", "w1")
        await swarm.stop_for_restart("w1")
        assert not await ping(swarm, "m1", "w1")

    simulate(scenario)
