"""What an agent tells its neighbours, and what it hears from them, with a manager or without."""

from __future__ import annotations

from structlog.testing import capture_logs

from swarmpy.core.network.gossip_endpoints import itself
from swarmpy.pb.dispatcher_pb2 import Backend, Frontend, ServiceEndpoints
from swarmpy.pb.gossip_pb2 import GossipEndpoint
from swarmpy.pb.types_pb2 import (
    TASK_STATE_RUNNING,
    GossipKey,
    GossipKeyRing,
    PortBinding,
    PortConfig,
)
from swarmpy.testing.fake_neighbours import FakeNeighbours
from tests.agent.bed import Bed, on_one_machine, task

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


def neighbour(bed: Bed, number: int) -> FakeNeighbours:
    other = FakeNeighbours(bed.gossip, f"n{number}", f"10.0.0.{number}:7947")
    other.set_keys(RING)
    return other


def answering(task_id: str) -> GossipEndpoint:
    ports = [PortBinding(target=80, host_port=5000)]
    return GossipEndpoint(network_id="mesh", task_id=task_id, service_id="s", ports=ports)


def tasks(bed: Bed) -> set[str]:
    return {endpoint.task_id for endpoint in bed.data_plane.reachable(8080)}


@on_one_machine
async def test_neighbours_are_told_of_tasks_while_they_run(bed: Bed) -> None:
    bed.neighbours.set_keys(RING)
    other = neighbour(bed, 2)
    await bed.start_manager()
    bed.manager.assign(task(port=80))
    bed.start_agent()
    await bed.until_state("t1", TASK_STATE_RUNNING)
    await bed.until(lambda: [one.task_id for one in other.picture.endpoints.values()] == ["t1"])
    bed.runtime.kill("t1")
    await bed.until(lambda: not other.picture.endpoints)


@on_one_machine
async def test_routes_follow_neighbours_while_no_manager_answers(bed: Bed) -> None:
    bed.neighbours.set_keys(RING)
    second, third = neighbour(bed, 2), neighbour(bed, 3)
    second.put_all([answering("a")])
    third.put_all([answering("b")])
    await bed.start_manager()
    bed.manager.assign(BALANCER)
    bed.start_agent()
    await bed.until(lambda: tasks(bed) == {"a", "b"})
    await bed.stop_manager()

    third.put_all([])
    await bed.until(lambda: tasks(bed) == {"a"})
    third.put_all([answering("b"), answering("c")])
    await bed.until(lambda: tasks(bed) == {"a", "b", "c"})
    bed.gossip.kill("n2", certain=False)
    await bed.until(lambda: tasks(bed) == {"b", "c"})
    bed.gossip.revive("n2")
    await bed.until(lambda: tasks(bed) == {"a", "b", "c"})


@on_one_machine
async def test_the_way_to_a_node_stays_while_its_daemon_is_down(bed: Bed) -> None:
    """Its kernel sends clients on all the same, and they wait for an answer."""
    bed.neighbours.set_keys(RING)
    second, third = neighbour(bed, 2), neighbour(bed, 3)
    second.put_all([itself("n2", "10.0.0.2")])
    await bed.start_manager()
    bed.manager.assign(BALANCER)
    bed.start_agent()

    def led_to() -> frozenset[str]:
        return bed.data_plane.tables[-1].nodes if bed.data_plane.tables else frozenset()

    await bed.until(lambda: led_to() == {"10.0.0.2"})
    bed.gossip.kill("n2")
    third.put_all([itself("n3", "10.0.0.3")])
    await bed.until(lambda: led_to() == {"10.0.0.2", "10.0.0.3"})
    await second.leave()
    await bed.until(lambda: led_to() == {"10.0.0.3"})


@on_one_machine
async def test_what_managers_take_out_stays_out_though_it_still_answers(bed: Bed) -> None:
    bed.neighbours.set_keys(RING)
    neighbour(bed, 2).put_all([answering("a")])
    neighbour(bed, 3).put_all([answering("b")])
    await bed.start_manager()
    bed.manager.assign(BALANCER)
    bed.start_agent()
    await bed.until(lambda: tasks(bed) == {"a", "b"})
    fewer = ServiceEndpoints()
    fewer.CopyFrom(BALANCER)
    del fewer.frontends[0].backends[1]
    bed.manager.assign(fewer)
    await bed.until(lambda: tasks(bed) == {"a"})
    await bed.clock.sleep(5)
    assert tasks(bed) == {"a"}


@on_one_machine
async def test_nothing_is_installed_before_a_manager_has_told_what(bed: Bed) -> None:
    bed.neighbours.set_keys(RING)
    neighbour(bed, 2).put_all([answering("a")])
    bed.start_agent()
    await bed.clock.sleep(5)
    assert not bed.data_plane.tables, "rules of an earlier daemon would be gone"
    await bed.start_manager()
    await bed.until(lambda: bed.data_plane.tables)


@on_one_machine
async def test_it_is_logged_when_a_neighbour_goes_and_comes_back(bed: Bed) -> None:
    bed.neighbours.set_keys(RING)
    neighbour(bed, 2)
    bed.start_agent()
    with capture_logs() as logs:

        def told() -> list[str]:
            return [one["event"] for one in logs if one.get("node") == "n2"]

        bed.gossip.kill("n2", certain=False)
        await bed.until(lambda: told() == ["neighbour_away"])
        bed.gossip.revive("n2")
        await bed.until(lambda: told() == ["neighbour_away", "neighbour_back"])
