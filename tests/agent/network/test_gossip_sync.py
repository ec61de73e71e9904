"""The agent announces and applies endpoints through gossip, with or without a manager."""

from structlog.testing import capture_logs

from swarmpy.core.network.gossip_endpoints import node_announcement
from swarmpy.pb.dispatcher_pb2 import Backend, Frontend, ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.types_pb2 import (
    TASK_STATE_RUNNING,
    GossipKey,
    GossipKeyRing,
    PortBinding,
    PortConfig,
)
from tests.agent.harness import AgentHarness, agent_test, task
from tests.support.fakes.neighbours import FakeNeighbours

RING = GossipKeyRing(keys=[GossipKey(id=1, key=bytes(32))], primary_id=1)
BALANCER = ServiceEndpoints(
    id="s",
    frontends=[
        Frontend(
            port=PortConfig(target=80, published=8080),
            backends=[
                Backend(task_id="a", node_id="n2", host="10.0.0.2", port=4000),
                Backend(task_id="b", node_id="n3", host="10.0.0.3", port=4000),
            ],
        )
    ],
)


def add_member(harness: AgentHarness, number: int) -> FakeNeighbours:
    other = FakeNeighbours(harness.gossip, f"n{number}", f"10.0.0.{number}:7947")
    other.set_keys(RING)
    return other


def task_endpoint(task_id: str) -> GossipEndpoint:
    ports = [PortBinding(target=80, host_port=5000)]
    return GossipEndpoint(network_id="mesh", task_id=task_id, service_id="s", ports=ports)


def tasks(harness: AgentHarness) -> set[str]:
    return {endpoint.task_id for endpoint in harness.data_plane.reachable(8080)}


@agent_test
async def test_tasks_are_announced_while_they_run(harness: AgentHarness) -> None:
    harness.membership.set_keys(RING)
    other = add_member(harness, 2)
    await harness.start_manager()
    harness.manager.assign(task(port=80))
    harness.start_agent()
    await harness.until_state("t1", TASK_STATE_RUNNING)
    await harness.until(lambda: [one.task_id for one in other.picture.endpoints.values()] == ["t1"])
    harness.runtime.kill("t1")
    await harness.until(lambda: not other.picture.endpoints)


@agent_test
async def test_routes_follow_gossip_without_managers(harness: AgentHarness) -> None:
    harness.membership.set_keys(RING)
    second, third = add_member(harness, 2), add_member(harness, 3)
    second.put_all([task_endpoint("a")])
    third.put_all([task_endpoint("b")])
    await harness.start_manager()
    harness.manager.assign(BALANCER)
    harness.start_agent()
    await harness.until(lambda: tasks(harness) == {"a", "b"})
    await harness.stop_manager()

    third.put_all([])
    await harness.until(lambda: tasks(harness) == {"a"})
    third.put_all([task_endpoint("b"), task_endpoint("c")])
    await harness.until(lambda: tasks(harness) == {"a", "b", "c"})
    harness.gossip.kill("n2", certain=False)
    await harness.until(lambda: tasks(harness) == {"b", "c"})
    harness.gossip.revive("n2")
    await harness.until(lambda: tasks(harness) == {"a", "b", "c"})


@agent_test
async def test_the_tunnel_to_a_node_stays_while_its_daemon_is_down(harness: AgentHarness) -> None:
    """Its kernel still forwards client traffic, which needs a return path."""
    harness.membership.set_keys(RING)
    second, third = add_member(harness, 2), add_member(harness, 3)
    second.put_all([node_announcement("n2", "10.0.0.2")])
    await harness.start_manager()
    harness.manager.assign(BALANCER)
    harness.start_agent()

    def tunnel_nodes() -> frozenset[str]:
        return harness.data_plane.tables[-1].nodes if harness.data_plane.tables else frozenset()

    await harness.until(lambda: tunnel_nodes() == {"10.0.0.2"})
    harness.gossip.kill("n2")
    third.put_all([node_announcement("n3", "10.0.0.3")])
    await harness.until(lambda: tunnel_nodes() == {"10.0.0.2", "10.0.0.3"})
    await second.leave()
    await harness.until(lambda: tunnel_nodes() == {"10.0.0.3"})


@agent_test
async def test_a_backend_removed_by_managers_stays_out_despite_gossip(
    harness: AgentHarness,
) -> None:
    harness.membership.set_keys(RING)
    add_member(harness, 2).put_all([task_endpoint("a")])
    add_member(harness, 3).put_all([task_endpoint("b")])
    await harness.start_manager()
    harness.manager.assign(BALANCER)
    harness.start_agent()
    await harness.until(lambda: tasks(harness) == {"a", "b"})
    fewer = ServiceEndpoints()
    fewer.CopyFrom(BALANCER)
    del fewer.frontends[0].backends[1]
    harness.manager.assign(fewer)
    await harness.until(lambda: tasks(harness) == {"a"})
    await harness.clock.sleep(5)
    assert tasks(harness) == {"a"}


@agent_test
async def test_nothing_is_installed_before_the_first_assignments(harness: AgentHarness) -> None:
    harness.membership.set_keys(RING)
    add_member(harness, 2).put_all([task_endpoint("a")])
    harness.start_agent()
    await harness.clock.sleep(5)
    assert not harness.data_plane.tables, "the previous daemon's rules would be lost"
    await harness.start_manager()
    await harness.until(lambda: harness.data_plane.tables)


@agent_test
async def test_a_member_going_down_and_up_is_logged(harness: AgentHarness) -> None:
    harness.membership.set_keys(RING)
    add_member(harness, 2)
    harness.start_agent()
    with capture_logs() as logs:

        def events() -> list[str]:
            return [one["event"] for one in logs if one.get("node") == "n2"]

        harness.gossip.kill("n2", certain=False)
        await harness.until(lambda: events() == ["gossip_member_down"])
        harness.gossip.revive("n2")
        await harness.until(lambda: events() == ["gossip_member_down", "gossip_member_up"])
