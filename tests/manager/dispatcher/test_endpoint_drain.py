"""An agent is notified once no node routes new requests to its stopping task."""

from swarmpy.manager.dispatcher.endpoint_drain import EndpointDrainTracker
from swarmpy.pb.http_pb2 import TaskTraffic
from swarmpy.pb.objects_pb2 import Service
from swarmpy.pb.types_pb2 import (
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    PortBinding,
    PortConfig,
)
from tests.manager.fake_agent import FakeAgent, Swarm
from tests.manager.one_manager import put
from tests.manager.stopped_clock import settle
from tests.support import builders

DIFF_S = 0.03
PUBLISHED = builders.service(
    "s1", builders.service_spec("web", ports=[PortConfig(target=80, published=8080)])
)
UNPUBLISHED = builders.service("s2", builders.service_spec("batch"))


async def stop_a_task(swarm: Swarm, service: Service = PUBLISHED) -> None:
    """Run a task on w1, then stop it."""
    running = builders.task("t1", of=service, on="w1", state=TASK_STATE_RUNNING)
    running.status.ports.append(PortBinding(target=80, host_port=30000))
    await put(swarm.ctx.store, services=[service], tasks=[running])
    await swarm.clock.advance(DIFF_S)
    async with swarm.ctx.store.update() as tx:
        with tx.tasks.edit("t1") as stopping:
            stopping.desired_state = TASK_STATE_SHUTDOWN
    await swarm.clock.advance(DIFF_S)


def drained_ids(agent: FakeAgent) -> list[str]:
    return [task_id for message in agent.received for task_id in message.left.ids]


async def acknowledge_routes(agent: FakeAgent) -> None:
    """Acknowledge the last diff, as an agent does once it has updated its routes."""
    agent.send(routes_index=agent.last("diff").routes_index)
    await settle()


async def test_a_task_is_drained_only_when_every_node_has_acknowledged(swarm: Swarm) -> None:
    owner, other = await swarm.connect("w1"), await swarm.connect("w2")
    await stop_a_task(swarm)
    await acknowledge_routes(owner)
    assert drained_ids(owner) == []
    await acknowledge_routes(other)
    assert drained_ids(owner) == ["t1"]
    assert drained_ids(other) == []


async def test_a_task_with_requests_in_flight_is_drained_when_they_end(swarm: Swarm) -> None:
    owner, other = await swarm.connect("w1"), await swarm.connect("w2")
    await stop_a_task(swarm)
    await acknowledge_routes(owner)
    busy = TaskTraffic(task_id="t1", has_requests=True)
    other.send(routes_index=other.last("diff").routes_index, draining=[busy])
    await settle()
    assert (drained_ids(owner), list(owner.last("left").traffic)) == ([], [busy])
    await acknowledge_routes(other)
    assert drained_ids(owner) == ["t1"]
    assert list(owner.last("left").traffic) == [TaskTraffic(task_id="t1")]


def test_requests_to_one_task_do_not_delay_another() -> None:
    tracker = EndpointDrainTracker()
    tracker.begin(1, [builders.task("t1"), builders.task("t2")], {"w1"}, now_s=0)
    tracker.acknowledge("w1", 1)
    streaming = TaskTraffic(task_id="t2", stream_ports=[40000])
    tracker.set_traffic("w1", [TaskTraffic(task_id="t1", has_requests=True), streaming])
    assert [task.id for task in tracker.pop_drained()] == ["t2"]


async def test_nodes_that_never_routed_to_the_task_are_not_awaited(swarm: Swarm) -> None:
    owner = await swarm.connect("w1")
    await swarm.connect("w2")
    await stop_a_task(swarm, UNPUBLISHED)
    assert drained_ids(owner) == ["t1"]


async def test_a_ready_node_without_a_session_is_awaited(swarm: Swarm) -> None:
    owner = await swarm.connect("w1")
    await stop_a_task(swarm)
    await acknowledge_routes(owner)
    assert drained_ids(owner) == [], "w2 may still use another leader's routes"
    back = await swarm.connect("w2")
    back.send(routes_index=back.last("assignments").routes_index)
    await settle()
    assert drained_ids(owner) == ["t1"]


def test_an_expired_drain_is_dropped() -> None:
    tracker = EndpointDrainTracker()
    tracker.begin(1, [builders.task("t1")], {"w1"}, now_s=0)
    tracker.begin(2, [builders.task("t2")], {"w1"}, now_s=60)
    tracker.acknowledge("w1", 2)
    assert [task.id for task in tracker.pop_drained()] == ["t2"]
