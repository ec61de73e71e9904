"""A task that is to stop is told when no node sends it anything new any more."""

from __future__ import annotations

from swarmpy.manager.dispatcher.endpoint_drain import Leaving
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import (
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortBinding,
    PortConfig,
)
from swarmpy.testing import builders
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.one_manager import put
from tests.manager.stopped_clock import settle

DIFF_S = 0.03
PUBLISHED = builders.service(
    "s1", builders.service_spec("web", ports=[PortConfig(target=80, published=8080)])
)
ALONE = builders.service("s2", builders.service_spec("batch"))


async def stop_a_task(swarm: Swarm, service: Service = PUBLISHED) -> None:
    """Let a task run on w1, then stop it."""
    running = builders.task("t1", of=service, on="w1", state=TASK_STATE_RUNNING)
    running.status.ports.append(PortBinding(target=80, host_port=30000))
    await put(swarm.seat.store, services=[service], tasks=[running])
    await swarm.clock.advance(DIFF_S)
    async with swarm.seat.store.update() as tx:
        with tx.tasks.edit("t1") as stopping:
            stopping.desired_state = TASK_STATE_SHUTDOWN
    await swarm.clock.advance(DIFF_S)


def left(agent: FakeAgent) -> list[str]:
    return [task_id for message in agent.heard for task_id in message.left.ids]


async def follow(agent: FakeAgent) -> None:
    """Say what an agent does once its routes are as it was told."""
    agent.say(routes_index=agent.last("diff").routes_index)
    await settle()


async def test_a_task_has_left_when_every_node_follows_and_not_before(swarm: Swarm) -> None:
    here, there = await swarm.connect("w1"), await swarm.connect("w2")
    await stop_a_task(swarm)
    await follow(here)
    assert left(here) == []
    await follow(there)
    assert left(here) == ["t1"]
    assert left(there) == []


async def test_nobody_waits_for_nodes_that_never_knew_of_it(swarm: Swarm) -> None:
    here = await swarm.connect("w1")
    await swarm.connect("w2")
    await stop_a_task(swarm, ALONE)
    assert left(here) == ["t1"]


async def test_a_node_that_is_out_of_touch_is_waited_for_until_it_is_down(swarm: Swarm) -> None:
    here = await swarm.connect("w1")
    await stop_a_task(swarm)
    await follow(here)
    assert left(here) == [], "w2 may route as it was told by another manager"
    back = await swarm.connect("w2")
    back.say(routes_index=back.last("assignments").routes_index)
    await settle()
    assert left(here) == ["t1"]


def test_what_is_waited_for_too_long_is_forgotten() -> None:
    leaving = Leaving()
    leaving.begin(1, [builders.task("t1")], {"w1"}, now_s=0)
    leaving.begin(2, [builders.task("t2")], {"w1"}, now_s=60)
    leaving.follows("w1", 2)
    assert [task.id for task in leaving.taken()] == ["t2"]
