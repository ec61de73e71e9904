"""A node with an unresponsive engine gets no new tasks, and is down after a grace period."""

from swarmpy.core.model.node import is_schedulable
from swarmpy.manager.settings import ManagerSettings
from swarmpy.pb.dispatcher_pb2 import EngineReport
from swarmpy.pb.objects_pb2 import Node
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, NODE_STATE_READY
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.stopped_clock import settle

PERIOD_S = 2.0
GRACE_S = ManagerSettings().engine_grace_s
UNRESPONSIVE = EngineReport(silence="the engine of w1 is not responding")


def stored_node(swarm: Swarm) -> Node:
    return swarm.ctx.store.view.nodes.get("w1")


async def heartbeat_for(swarm: Swarm, agent: FakeAgent, seconds: float) -> None:
    for _ in range(int(seconds / PERIOD_S)):
        await swarm.clock.advance(PERIOD_S)
        agent.heartbeat(swarm.ctx.now_ms)


async def test_an_engine_restart_does_not_mark_the_node_down(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    agent.send(engine=UNRESPONSIVE)
    await heartbeat_for(swarm, agent, GRACE_S - PERIOD_S)
    assert (stored_node(swarm).status.state, is_schedulable(stored_node(swarm))) == (
        NODE_STATE_READY,
        False,
    )
    agent.send(engine=EngineReport())
    await heartbeat_for(swarm, agent, GRACE_S)
    assert (stored_node(swarm).status.state, is_schedulable(stored_node(swarm))) == (
        NODE_STATE_READY,
        True,
    )


async def test_a_node_with_a_dead_engine_is_down_until_the_engine_responds(swarm: Swarm) -> None:
    agent = await swarm.connect("w1")
    agent.send(engine=UNRESPONSIVE)
    await heartbeat_for(swarm, agent, GRACE_S + 2 * PERIOD_S)
    assert stored_node(swarm).status.state == NODE_STATE_DOWN
    assert stored_node(swarm).status.message == UNRESPONSIVE.silence
    agent.disconnect()
    await settle()
    agent = await swarm.connect("w1")
    assert stored_node(swarm).status.state == NODE_STATE_DOWN, "a Hello has no engine state"
    agent.send(engine=EngineReport())
    await heartbeat_for(swarm, agent, PERIOD_S)
    assert stored_node(swarm).status.state == NODE_STATE_READY
    reasons = [
        event.reason
        for event in swarm.ctx.store.view.events.by("object_id", "w1")
        if not event.problem
    ]
    assert reasons[-4:] == ["EngineSilent", "NodeDown", "EngineAnswers", "NodeReady"]
