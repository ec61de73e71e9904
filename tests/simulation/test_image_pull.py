"""An update pulls the new image before it stops a task."""

import pytest

from swarmpy.core.model.service import is_pulling
from swarmpy.core.model.task import is_serving
from swarmpy.pb import control_pb2 as api
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.types_pb2 import (
    FAILURE_ACTION_CONTINUE,
    FAILURE_ACTION_ROLLBACK,
    MOUNT_TYPE_VOLUME,
    PUBLISH_MODE_HOST,
    UPDATE_ORDER_START_FIRST,
)
from tests.simulation.test_stack_rollback import deploy, simulate
from tests.support.builders import service_spec, stateful_spec, task_spec

pytestmark = pytest.mark.slow

PULL_S = 20


def shop(image, shape="plain"):
    task = task_spec(image, cpus=3.0 if shape == "reservations" else 0.0)
    if shape == "stateful":
        return StackSpec(name="shop", services=[stateful_spec("shop_web", replicas=1, task=task)])
    web = service_spec("shop_web", replicas=None if shape == "global" else 1, task=task)
    spec = StackSpec(name="shop")
    if shape == "volume":
        spec.volumes.add(name="shop_data")
        web.task.containers[0].mounts.add(type=MOUNT_TYPE_VOLUME, source="shop_data", target="/d")
    if shape.startswith("host port"):
        web.endpoint.ports.add(target=80, published=8080, mode=PUBLISH_MODE_HOST)
    if shape in {"host port", "reservations"}:
        web.task.placement.constraints.append("node.hostname == w1")
    if shape == "budget":
        web.update.max_unavailable.count = 1
    spec.services.append(web)
    return spec


SHAPES = [
    "plain", "volume", "host port", "reservations", "global", "stateful",
    *(pytest.param(shape, marks=pytest.mark.long) for shape in ("host port on any node", "budget")),
]  # fmt: skip


def web(swarm):
    (service,) = swarm.newest_view().services
    return service


def serving(swarm):
    """Return the ids of the tasks that should serve and whose containers are running."""
    running = {task_id for ids in swarm.running_on().values() for task_id in ids}
    return {task.id for task in swarm.newest_view().tasks if is_serving(task)} & running


def hosts_with(swarm, image):
    return {name for name, host in swarm.hosts.items() if image in host.runtime.ensured_images}


def hosts_in_use(swarm):
    return {name for name, ids in swarm.running_on().items() if ids}


async def until_state(swarm, state, within_s):
    await swarm.until(lambda: web(swarm).rollout.state == state, within_s, "the rollout ends")


def slow_down_pulls(swarm, seconds=PULL_S):
    for host in swarm.hosts.values():
        host.runtime.pull_s = seconds


@pytest.mark.parametrize("shape", SHAPES)
def test_the_old_task_serves_while_the_image_is_missing_or_being_pulled(shape):
    async def scenario(swarm):
        await deploy(swarm, shop("web:1", shape), wait_s=5)
        old = serving(swarm)
        assert old
        for host in swarm.hosts.values():
            host.runtime.missing_images.add("web:2")
        await deploy(swarm, shop("web:2", shape), wait_s=0)
        await until_state(swarm, ROLLOUT_STATE_PAUSED, within_s=2)
        assert "no registry has the image web:2" in web(swarm).rollout.message
        assert serving(swarm) == {task.id for task in swarm.newest_view().tasks} == old

        for host in swarm.hosts.values():
            host.runtime.missing_images.clear()
        slow_down_pulls(swarm)
        await swarm.client().ResumeService(api.ResumeServiceRequest(service="shop_web"), timeout=15)
        await swarm.run_for(PULL_S - 1)
        assert serving(swarm) == old
        await until_state(swarm, ROLLOUT_STATE_COMPLETED, within_s=15)
        assert len(serving(swarm) - old) == len(old)
        assert hosts_in_use(swarm) <= hosts_with(swarm, "web:2")
        if shape in {"plain", "volume", "host port", "reservations"}:
            assert len(hosts_with(swarm, "web:2")) < len(swarm.hosts)

    simulate(scenario)


@pytest.mark.parametrize(
    ("action", "order", "state"),
    [
        (FAILURE_ACTION_ROLLBACK, 0, ROLLOUT_STATE_ROLLED_BACK),
        (FAILURE_ACTION_CONTINUE, 0, ROLLOUT_STATE_PAUSED),
        (FAILURE_ACTION_ROLLBACK, UPDATE_ORDER_START_FIRST, ROLLOUT_STATE_ROLLED_BACK),
    ],
)
def test_no_failure_action_or_order_stops_a_task_for_a_missing_image(action, order, state):
    async def scenario(swarm):
        await deploy(swarm, shop("web:1"), wait_s=5)
        old, spec = serving(swarm), shop("web:2")
        spec.services[0].update.failure_action, spec.services[0].update.order = action, order
        spec.services[0].task.containers[0].labels["fake.image"] = "missing"
        await deploy(swarm, spec, wait_s=0)
        await until_state(swarm, state, within_s=2)
        assert serving(swarm) == old

    simulate(scenario)


def test_continue_tolerates_one_node_without_the_image():
    async def scenario(swarm):
        await deploy(swarm, shop("web:1", "global"), wait_s=5)
        swarm.hosts["w1"].runtime.missing_images.add("web:2")
        spec = shop("web:2", "global")
        spec.services[0].update.failure_action = FAILURE_ACTION_CONTINUE
        await deploy(swarm, spec, wait_s=0)
        await until_state(swarm, ROLLOUT_STATE_COMPLETED, within_s=15)
        assert hosts_with(swarm, "web:2") == {"m1"}  # w2 is tainted

    simulate(scenario)


def test_a_pull_that_misses_the_progress_deadline_pauses_the_update():
    async def scenario(swarm):
        await deploy(swarm, shop("web:1"), wait_s=5)
        old, spec = serving(swarm), shop("web:2")
        slow_down_pulls(swarm)
        spec.services[0].update.progress_deadline_s = 10
        await deploy(swarm, spec, wait_s=PULL_S + 5)
        assert web(swarm).rollout.message == "the new image was not pulled within 10 s"
        assert serving(swarm) == old

    simulate(scenario)


@pytest.mark.parametrize("victim", ["leader", "pulling node"])
def test_the_pull_continues_after_a_crash(victim):
    def avoiding(node, image):
        spec = shop(image)
        spec.services[0].replicated.replicas = 2
        spec.services[0].task.placement.constraints.append(f"node.hostname != {node}")
        return spec

    async def scenario(swarm):
        leader = swarm.leader().name
        await deploy(swarm, avoiding(leader, "web:1"), wait_s=5)
        old = serving(swarm)
        slow_down_pulls(swarm)
        await deploy(swarm, avoiding(leader, "web:2"), wait_s=5)
        assert is_pulling(web(swarm))
        await swarm.crash(leader if victim == "leader" else max(hosts_in_use(swarm)))
        await swarm.run_for(PULL_S - 1)
        assert victim != "leader" or serving(swarm) == old
        await until_state(swarm, ROLLOUT_STATE_COMPLETED, within_s=60)
        assert len(serving(swarm) - old) == 2
        assert hosts_in_use(swarm) <= hosts_with(swarm, "web:2")

    simulate(scenario, managers=3)
