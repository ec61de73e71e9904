"""Updates of a service without a health check, whose tasks listen late or elsewhere."""

import pytest

from swarmpy.core.model.task import has_failed, is_serving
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
