"""Updates of one replica drain its requests and hold new traffic, also across a leader change."""

import pytest

from swarmpy.core.model.task import is_serving
from swarmpy.core.network.routing import Listener
from swarmpy.pb.control_pb2 import CreateServiceRequest, ScaleServiceRequest, UpdateServiceRequest
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST, PortConfig
from tests.simulation.test_scenarios import PORT, leader_of, running
from tests.support.builders import service_spec, task_spec
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow

LISTENER = Listener("tcp", PORT)


def web(image="demo:1", **labels):
    labels = {f"fake.{name}": str(value) for name, value in labels.items()}
    task = task_spec(image, labels=labels, constraints=["node.role == worker"])
    task.containers[0].health_check.test[:] = ["CMD", "true"]
    return service_spec(task=task, ports=[PortConfig(target=80, published=PORT)])


def simulate(scenario, managers=1):
    """Run a scenario with the id of the service's only task, and the workers' data planes."""

    async def main(_rng):
        async with Swarm(1, managers=managers, workers=2) as swarm:
            await swarm.client().CreateService(CreateServiceRequest(spec=web()), timeout=15)
            await swarm.run_for(5)
            [old] = running(swarm)
            planes = [host.data_plane for name, host in swarm.hosts.items() if name[0] == "w"]
            for plane in planes:
                del plane.tables[:-1]
            await scenario(swarm, old, planes)

    run(main, 1)


async def update(swarm, spec):
    [service] = swarm.newest_view().services
    request = UpdateServiceRequest(service=service.id, version=service.version, spec=spec)
    await swarm.client().UpdateService(request, timeout=15)


def refuses(table):
    return not table.endpoints[LISTENER] and LISTENER not in table.held


@pytest.mark.parametrize("kill_while", ["draining", "starting"])
def test_no_connection_is_refused_when_the_leader_dies(kill_while):
    async def scenario(swarm, old, planes):
        planes[0].has_answered.clear()
        await update(swarm, web("demo:2", healthy_after_s=8))
        await swarm.run_for(4)
        if kill_while == "draining":
            await swarm.crash(leader_of(swarm))
        await swarm.run_for(16)
        assert set(running(swarm)) == {old}, "it still has a request"
        assert [endpoint.task_id for endpoint in planes[1].reachable(PORT)] == [old]
        planes[0].has_answered.set()
        await swarm.run_for(5)
        [new] = running(swarm)
        assert new != old
        if kill_while == "starting":
            await swarm.crash(leader_of(swarm))
        await swarm.run_for(20)
        for plane in planes:
            assert [endpoint.task_id for endpoint in plane.reachable(PORT)] == [new]
            assert not any(map(refuses, plane.tables))
        assert not any(task.status.cut_requests for task in swarm.newest_view().tasks)

    simulate(scenario, managers=3)


def test_a_long_drain_ends_at_its_timeout_and_the_new_task_waits_for_it():
    async def scenario(swarm, old, planes):
        planes[0].has_answered.clear()
        spec = web("demo:2")
        spec.endpoint.drain_timeout_s = 100
        await update(swarm, spec)
        await swarm.run_for(98)
        assert set(running(swarm)) == {old}
        assert [endpoint.task_id for endpoint in planes[1].reachable(PORT)] == [old]
        await swarm.run_for(8)
        [new] = filter(is_serving, swarm.newest_view().tasks)
        assert set(running(swarm)) == {new.id} != {old}
        assert not any(map(refuses, planes[1].tables))
        [event] = (one for one in swarm.newest_view().events if one.reason == "RequestsCut")
        assert "1 request " in event.message
        assert "x-swarmpy.drain" in event.message

    simulate(scenario)


def test_a_draining_task_gets_no_new_connections_beside_another_replica():
    async def scenario(swarm, old, planes):
        planes[0].has_answered.clear()
        spec = web("demo:2")
        spec.update.order = UPDATE_ORDER_START_FIRST
        await update(swarm, spec)
        await swarm.run_for(20)
        [new] = running(swarm).keys() - {old}
        assert old in running(swarm)
        assert [endpoint.task_id for endpoint in planes[1].reachable(PORT)] == [new]

    simulate(scenario)


def test_batches_that_overlap_their_monitor_periods_leave_the_other_replicas_routed():
    async def scenario(swarm, _old, planes):
        await swarm.client().ScaleService(ScaleServiceRequest(service="web", replicas=10))
        await swarm.run_for(3)
        for plane in planes:
            del plane.tables[:-1]
        spec = web("demo:2")
        spec.replicated.replicas = 10
        await update(swarm, spec)
        await swarm.run_for(20)
        [rollout] = (service.rollout for service in swarm.newest_view().services)
        assert 0 < rollout.completed_at_ms - rollout.started_at_ms < 12_000, "the periods overlap"
        assert min(len(one.endpoints[LISTENER]) for plane in planes for one in plane.tables) == 9

    simulate(scenario)


def test_a_service_that_is_scaled_to_zero_is_not_held():
    async def scenario(swarm, _old, planes):
        [service] = swarm.newest_view().services
        await swarm.client().ScaleService(ScaleServiceRequest(service=service.id), timeout=15)
        await swarm.run_for(5)
        assert refuses(planes[0].tables[-1])
        assert not any(table.held for table in planes[0].tables)

    simulate(scenario)


def test_a_restart_is_held_and_a_crash_loop_is_not():
    async def scenario(swarm, _old, planes):
        for is_held in (True, False, False):
            del planes[0].tables[:-1]
            swarm.kill_task(*running(swarm).values())
            await swarm.run_for(10)
            assert any(table.held for table in planes[0].tables) == is_held
            assert any(map(refuses, planes[0].tables)) != is_held

    async def with_a_slow_start(swarm, old, planes):
        await update(swarm, web("demo:2", healthy_after_s=2))
        await swarm.run_for(10)
        await scenario(swarm, old, planes)

    simulate(with_a_slow_start)
