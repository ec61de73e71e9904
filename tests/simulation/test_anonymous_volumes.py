"""When the nodes remove a slot's anonymous volumes."""

import pytest

from swarmpy.core.model.slots import slot_id
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    RemoveServiceRequest,
    ScaleServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.testing.builders import service_spec, task_spec
from tests.simulation.test_offline_restart import simulate
from tests.simulation.test_scenarios import until_running

pytestmark = pytest.mark.slow


def cache(node="w1", replicas=1, image="demo:1"):
    task = task_spec(image, constraints=[f"node.hostname == {node}"])
    task.containers[0].mounts.add(target="/data")
    task.restart.max_delay_s = 1  # the back-off needs few tasks of history
    return service_spec("cache", replicas=replicas, task=task)


async def deploy(swarm, replicas):
    request = CreateServiceRequest(spec=cache(replicas=replicas))
    await swarm.client().CreateService(request, timeout=15)
    await until_running(swarm, replicas, within_s=10)
    await swarm.run_for(1)
    return swarm.stores()["m1"].view, swarm.hosts["w1"].runtime


def test_they_are_removed_with_a_slot_that_is_scaled_away():
    async def scenario(swarm):
        view, runtime = await deploy(swarm, 2)
        assert [task.status.has_anonymous_volumes for task in view.tasks] == [True, True]
        request = ScaleServiceRequest(service="cache", replicas=1)
        await swarm.client().ScaleService(request, timeout=15)
        await swarm.run_for(20)
        [task] = view.tasks
        assert runtime.anonymous_slots == {slot_id(task)}

    simulate(scenario)


def test_they_outlast_the_task_history_and_go_with_the_service_while_the_node_is_down():
    async def scenario(swarm):
        view, runtime = await deploy(swarm, 1)
        for version in range(8):
            spec = cache("m1", image=f"demo:{version}")
            await swarm.client().UpdateService(
                UpdateServiceRequest(service="cache", spec=spec), timeout=15
            )
            await swarm.run_for(3)
        await swarm.run_for(70)
        assert not view.tasks.by("node_id", "w1")
        assert runtime.anonymous_slots

        await swarm.stop("w1")
        await swarm.client().RemoveService(RemoveServiceRequest(service="cache"), timeout=15)
        await swarm.run_for(30)
        assert not swarm.hosts["m1"].runtime.anonymous_slots
        swarm.restart("w1")
        await swarm.until(lambda: not runtime.anonymous_slots, 20, "w1 has removed the volume")

    simulate(scenario)
