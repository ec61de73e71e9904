"""Global services in a simulated swarm: a task stays with its node through outages."""

from swarmpy.pb.control_pb2 import CreateServiceRequest, ListServicesRequest
from swarmpy.pb.types_pb2 import PortConfig
from tests.simulation.test_scenarios import run_scenario, running, until_running
from tests.support.builders import service_spec
from tests.support.simulator.swarm.simulation import Swarm
from tests.support.simulator.swarm.workload_specs import TOLERATION

NODES, PORT = 8, 8001


async def create(swarm: Swarm) -> None:
    ports = [PortConfig(target=80, published=PORT)]
    spec = service_spec("agent", replicas=None, ports=ports)
    spec.task.placement.tolerations.append(TOLERATION)
    await swarm.client().CreateService(CreateServiceRequest(spec=spec), timeout=15)
    await until_running(swarm, NODES, within_s=2)


def worker(swarm: Swarm) -> str:
    """Return a worker that runs a task."""
    return min(node for node in running(swarm).values() if node.startswith("w"))


async def task_counts(swarm: Swarm) -> tuple[int, int]:
    """Return the running and desired task counts that the API reports for the service."""
    response = await swarm.client().ListServices(ListServicesRequest(), timeout=15)
    (one,) = response.tallies
    return one.running, one.wanted


def test_containers_outlive_their_daemon_and_get_no_requests_meanwhile() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm)
        await swarm.run_for(2)
        before = running(swarm)
        victim = worker(swarm)
        await swarm.stop(victim)
        await swarm.run_for(40)
        assert running(swarm) == before
        assert len(swarm.hosts["m1"].data_plane.reachable(PORT)) == NODES - 1
        assert await task_counts(swarm) == (NODES - 1, NODES)
        swarm.restart(victim)
        await swarm.run_for(5)
        assert running(swarm) == before
        assert len(swarm.hosts["m1"].data_plane.reachable(PORT)) == NODES
        assert await task_counts(swarm) == (NODES, NODES)

    run_scenario(scenario)


def test_a_rebooted_host_gets_a_new_task_immediately() -> None:
    async def scenario(swarm: Swarm) -> None:
        await create(swarm)
        before = running(swarm)
        victim = worker(swarm)
        await swarm.crash(victim)
        await swarm.run_for(40)
        assert len(running(swarm)) == NODES - 1
        swarm.restart(victim)
        await until_running(swarm, NODES, within_s=5)
        assert len(running(swarm).keys() & before.keys()) == NODES - 1

    run_scenario(scenario)
