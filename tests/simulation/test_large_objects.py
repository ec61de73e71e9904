"""Changes to tasks that together exceed the log entry size limit do not cost leadership."""

from __future__ import annotations

import asyncio
import random

import pytest

from swarmpy.core.validation.service import SPEC_MAX_BYTES
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    ListNodesRequest,
    RemoveServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.testing import builders
from swarmpy.testing.simulation import Swarm
from swarmpy.testing.virtual_loop import run

pytestmark = pytest.mark.slow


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
