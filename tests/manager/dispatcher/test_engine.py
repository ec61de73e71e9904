"""A node with an unresponsive engine gets no new tasks, and is down after a grace period."""

from __future__ import annotations

from swarmpy.core.model.node import takes_new_tasks
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.dispatcher_pb2 import EngineReport
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.stopped_clock import settle

PERIOD_S = 2.0
GRACE_S = ManagerSettings().engine_grace_s
SILENT = EngineReport(silence="the engine of w1 is not responding")


def row(swarm: Swarm) -> Node:
    return swarm.seat.store.view.nodes.get("w1")


async def beat_for(swarm: Swarm, agent: FakeAgent, seconds: float) -> None:
    for _ in range(int(seconds / PERIOD_S)):
        await swarm.clock.advance(PERIOD_S)
        agent.beat(swarm.seat.now_ms)


async def test_an_engine_restart_does_not_mark_the_node_down(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    agent.say(engine=SILENT)
    await beat_for(swarm, agent, GRACE_S - PERIOD_S)
    assert (row(swarm).status.state, takes_new_tasks(row(swarm))) == (NODE_STATE_READY, False)
    agent.say(engine=EngineReport())
    await beat_for(swarm, agent, GRACE_S)
    assert (row(swarm).status.state, takes_new_tasks(row(swarm))) == (NODE_STATE_READY, True)


async def test_a_node_with_a_dead_engine_is_down_until_the_engine_responds(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    agent.say(engine=SILENT)
    await beat_for(swarm, agent, GRACE_S + 2 * PERIOD_S)
    assert row(swarm).status.state == NODE_STATE_DOWN
    assert row(swarm).status.message == SILENT.silence
    agent.hang_up()
    await settle()
    agent = await swarm.connect("w1")
    assert row(swarm).status.state == NODE_STATE_DOWN, "a Hello has no engine state"
    agent.say(engine=EngineReport())
    await beat_for(swarm, agent, PERIOD_S)
    assert row(swarm).status.state == NODE_STATE_READY
    told = [event.reason for event in swarm.seat.store.view.events.by("object_id", "w1")]
    assert told[-4:] == ["EngineSilent", "NodeDown", "EngineAnswers", "NodeReady"]
