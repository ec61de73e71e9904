"""Updates of a service without a health check, whose tasks listen late or elsewhere."""

import pytest

from swarmpy.core.model.task import has_failed, is_serving
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_COMPLETED
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST, UPDATE_ORDER_STOP_FIRST
from tests.simulation.test_drain_and_hold import refuses, simulate, update, web

pytestmark = pytest.mark.slow


def unchecked(**labels):
    spec = web("demo:2", **labels)
    spec.task.containers[0].ClearField("health_check")
    return spec


def serving(swarm):
    return [task for task in swarm.newest_view().tasks if is_serving(task)]


def test_traffic_is_held_until_the_new_task_listens():
    async def scenario(swarm, old, planes):
        assert swarm.newest_view().tasks.get(old).status.has_health_check
        await update(swarm, unchecked(listens_after_s=8))
        await swarm.run_for(8)
        assert not serving(swarm)
        await swarm.run_for(2)
        [new] = serving(swarm)
        assert not new.status.has_health_check
        assert not new.status.warnings
        assert not any(refuses(table) for plane in planes for table in plane.tables)

    simulate(scenario)


def test_a_healthy_version_on_another_port_fails():
    async def scenario(swarm, _old, _planes):
        await update(swarm, web("demo:2", ports=8080))
        await swarm.run_for(20)
        [failed] = filter(has_failed, swarm.newest_view().tasks)
        assert "port 80 " in failed.status.error
        assert "port 8080" in failed.status.error
        assert not failed.status.started_at_ms

    simulate(scenario)


def with_two_ports(image, **labels):
    spec = web(image, **labels)
    spec.endpoint.ports.add(target=3000, published=3000)
    return spec


@pytest.mark.parametrize(
    ("order", "replicas", "healthy_after_s", "hold_s", "ready_after_s"),
    [
        (UPDATE_ORDER_STOP_FIRST, 1, 0, None, 60),
        (UPDATE_ORDER_STOP_FIRST, 1, 50, None, 97),
        (UPDATE_ORDER_STOP_FIRST, 1, 0, 20, 17),
        (UPDATE_ORDER_START_FIRST, 1, 0, 20, 60),
        (UPDATE_ORDER_STOP_FIRST, 3, 0, 20, 60),
    ],
    ids=["limit", "slow health check", "short hold", "start-first", "replicas"],
)
def test_a_port_that_stays_closed_delays_one_task_and_fails_no_other_port(
    order, replicas, healthy_after_s, hold_s, ready_after_s
):
    async def deploy(swarm, image, for_s, **labels):
        """Return how long each new task took to become ready, in the order of their creation."""
        spec = with_two_ports(image, **labels)
        spec.update.order, spec.replicated.replicas = order, replicas
        if hold_s:
            spec.endpoint.hold_s = hold_s
        await update(swarm, spec)
        await swarm.run_for(for_s)
        [service] = swarm.newest_view().services
        assert service.rollout.state == ROLLOUT_STATE_COMPLETED
        tasks = sorted(serving(swarm), key=lambda task: task.sequence)
        return [(task.status.started_at_ms - task.created_at_ms) / 1000 for task in tasks]

    async def scenario(swarm, _old, planes):
        await deploy(swarm, "demo:2", 30)
        first_s, *others_s = await deploy(
            swarm, "demo:3", 120, ports=80, healthy_after_s=healthy_after_s
        )
        assert first_s == pytest.approx(ready_after_s, abs=2)
        assert all(took_s < 2 for took_s in others_s)
        [warning] = (text for task in serving(swarm) for text in task.status.warnings)
        assert "port 3000" in warning

        assert max(await deploy(swarm, "demo:4", 30, ports=80)) < 2
        assert not any(refuses(table) for plane in planes for table in plane.tables)

    simulate(scenario)
