"""A daemon that announces its restart keeps its tasks, for a bounded time."""

import pytest

from swarmpy.core.cluster.restart import RESTART_GRACE_S
from swarmpy.pb.dispatcher_pb2 import AnnounceRestartRequest
from swarmpy.pb.dispatcher_pb2_grpc import DispatcherStub
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY
from tests.simulation.test_scenarios import (
    create,
    leader_of,
    now,
    run_scenario,
    running,
    until_running,
)
from tests.support.fakes.network.memory_transport import MemoryTransport
from tests.support.simulator.swarm.machine import API_PORT

pytestmark = pytest.mark.slow

TASKS = 8


def view(swarm):
    return swarm.stores()[leader_of(swarm)].view


def status(swarm, node):
    return view(swarm).nodes.get(node).status


def reasons(swarm):
    return [event.reason for event in view(swarm).events]


async def spread_tasks(swarm):
    await create(swarm, TASKS)
    await until_running(swarm, TASKS, within_s=2)
    assert set(running(swarm).values()) >= {"m1", "m2", "m3", "w1"}
    return running(swarm)


def test_restarting_every_node_in_turn_moves_no_task():
    async def scenario(swarm):
        before = await spread_tasks(swarm)
        for node in [leader_of(swarm), "m2", "w1"]:
            await swarm.stop_for_restart(node)
            assert leader_of(swarm) != node
            await swarm.run_for(40)
            assert status(swarm, node).restart_announced_ms
            swarm.restart(node)
            await swarm.run_for(5)
            assert not status(swarm, node).restart_announced_ms
        assert running(swarm) == before
        assert reasons(swarm).count("NodeRestarting") == 3
        assert "NodeDown" not in reasons(swarm)

    run_scenario(scenario)


def test_a_node_that_does_not_return_is_down_after_the_grace_period():
    async def scenario(swarm):
        replaced = list((await spread_tasks(swarm)).values()).count("w1")
        await swarm.stop_for_restart("w1")
        announced_s = now()
        await until_running(swarm, TASKS + replaced, within_s=RESTART_GRACE_S + 5)
        assert now() - announced_s >= RESTART_GRACE_S
        assert status(swarm, "w1").state == NODE_STATE_DOWN
        assert status(swarm, "w1").message == "did not return within 60 s of announcing a restart"
        swarm.restart("w1")

    run_scenario(scenario)


def test_the_announcement_survives_a_leader_with_another_clock():
    async def scenario(swarm):
        await spread_tasks(swarm)
        leader = leader_of(swarm)
        swarm.skew(leader, -600)
        await swarm.stop_for_restart("w1")
        swarm.skew(leader, 0)
        await swarm.crash(leader)
        await swarm.run_for(50)
        assert status(swarm, "w1").state == NODE_STATE_READY
        await swarm.run_for(20)
        assert status(swarm, "w1").state == NODE_STATE_DOWN
        swarm.restart("w1")
        swarm.restart(leader)

    run_scenario(scenario)


def test_an_announcement_that_arrives_late_does_not_delay_the_next_failure():
    async def scenario(swarm):
        transport = MemoryTransport(swarm.network, "w1", swarm.hosts["w1"].identity)
        channel = transport.channel(f"{leader_of(swarm)}:{API_PORT}")
        await DispatcherStub(channel).AnnounceRestart(AnnounceRestartRequest(), timeout=5)
        await channel.close(None)
        assert status(swarm, "w1").restart_announced_ms
        await swarm.run_for(8)
        await swarm.crash("w1")
        await swarm.run_for(8)
        assert status(swarm, "w1").state == NODE_STATE_DOWN
        swarm.restart("w1")

    run_scenario(scenario)
