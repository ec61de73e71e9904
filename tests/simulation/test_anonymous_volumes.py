"""How the nodes pass on a slot's anonymous volumes. test_data.py has the leader's part."""

import pytest

from swarmpy.core.model.task import is_running
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST, UPDATE_ORDER_STOP_FIRST
from tests.simulation.test_offline_restart import simulate
from tests.simulation.test_scenarios import until_running
from tests.support.builders import service_spec, task_spec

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


@pytest.mark.parametrize("order", [UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST])
def test_an_update_keeps_the_data(order):
    async def scenario(swarm):
        view, runtime = await deploy(swarm, 1)
        [old] = view.tasks
        runtime.files_at(old.id, "/data")["row"] = b"1"
        await swarm.run_for(30)
        request = UpdateServiceRequest(service="cache", spec=cache(image="demo:2"))
        request.spec.update.order = order
        await swarm.client().UpdateService(request, timeout=15)
        await swarm.run_for(20)
        [new] = filter(is_running, view.tasks)
        assert new.id != old.id
        assert runtime.files_at(new.id, "/data") == {"row": b"1"}
        assert not new.status.warnings

    simulate(scenario)
