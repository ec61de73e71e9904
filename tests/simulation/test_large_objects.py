"""Large tasks and large stacks are deployed without a loss of leadership."""

import asyncio
import random

import pytest

from swarmpy.core.validation.service import SPEC_MAX_BYTES
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    DeployStackRequest,
    ListNodesRequest,
    RemoveServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.specs_pb2 import StackSpec
from tests.support import builders
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

pytestmark = pytest.mark.slow


@pytest.mark.long
@pytest.mark.parametrize(("replicas", "size"), [(100, 20_000), (15, SPEC_MAX_BYTES - 1000)])
def test_large_tasks_can_be_created_updated_at_once_and_removed(replicas: int, size: int) -> None:
    async def main(_rng: random.Random) -> None:
        async with Swarm(1) as swarm:

            def running() -> set[str]:
                return {task for tasks in swarm.running_on().values() for task in tasks}

            spec = builders.service_spec("web", replicas=replicas)
            spec.task.containers[0].args.append("x" * size)
            spec.update.parallelism = replicas
            await swarm.client().CreateService(CreateServiceRequest(spec=spec))
            await swarm.until(lambda: len(running()) == replicas, 5, "all run")
            first = running()
            spec.task.containers[0].image = "demo:2"
            await swarm.client().UpdateService(UpdateServiceRequest(service="web", spec=spec))
            await swarm.until(lambda: len(running() - first) == replicas, 60, "all are new")
            await swarm.client().RemoveService(RemoveServiceRequest(service="web"))
            await swarm.until(lambda: not running(), 20, "all have gone")

    run(main, seed=1)


@pytest.mark.long
def test_one_task_preempts_all_large_tasks_on_a_node() -> None:
    async def main(_rng: random.Random) -> None:
        async with Swarm(1) as swarm:
            nodes = (await swarm.client().ListNodes(ListNodesRequest())).nodes
            node_id, cpus = nodes[0].id, nodes[0].description.resources.nano_cpus / 1e9
            for name, replicas, priority in (("low", 16, 0), ("high", 1, 1)):
                task = builders.task_spec(cpus=cpus / replicas, constraints=[f"node.id=={node_id}"])
                task.containers[0].args.append("x" * (SPEC_MAX_BYTES - 1000))
                task.priority = priority
                spec = builders.service_spec(name, replicas=replicas, task=task)
                await swarm.client().CreateService(CreateServiceRequest(spec=spec))
                await asyncio.sleep(20)
                assert sum(map(len, swarm.running_on().values())) == replicas

    run(main, seed=1)


@pytest.mark.long
def test_a_large_stack_survives_a_missed_deployment_a_rollback_and_a_power_cut() -> None:
    def stack(fill: bytes) -> DeployStackRequest:
        configs = [{"name": f"big_c{number}", "data": fill * (1 << 20)} for number in range(5)]
        service = builders.service_spec("big_web", replicas=2)
        for config in configs:
            service.task.containers[0].configs.add(name=config["name"], target=f"/{config['name']}")
        return DeployStackRequest(spec=StackSpec(name="big", configs=configs, services=[service]))

    async def main(_rng: random.Random) -> None:
        async with Swarm(1, workers=1) as swarm:

            def running_with(fill: bytes) -> bool:
                running = {task for tasks in swarm.running_on().values() for task in tasks}
                found = [
                    store.view.configs.get(task.spec.containers[0].configs[0].id).spec.data[:1]
                    for store in swarm.stores().values()
                    for task in store.view.tasks
                    if task.id in running
                ]
                return found == [fill] * 6  # two tasks, in the stores of three managers

            await swarm.client("m2").DeployStack(stack(b"a"))
            await swarm.until(lambda: running_with(b"a"), 30, "the first version runs")
            await swarm.stop("m3")
            await swarm.client("m2").DeployStack(stack(b"b"))
            swarm.restart("m3")
            await swarm.until(lambda: running_with(b"b"), 60, "the second version runs")
            assert swarm.leader() is swarm.hosts["m1"]
            await swarm.client().DeployStack(DeployStackRequest(spec={"name": "big"}, revision=1))
            for name in swarm.world.managers:
                await swarm.crash(name)
            for name in swarm.world.managers:
                swarm.restart(name)
            await swarm.until(lambda: running_with(b"a"), 120, "the first version runs again")

    run(main, seed=1)
