"""Latency added by managers and agents, measured with containers that start instantly."""

import asyncio
import random

import pytest

from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    GetServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_COMPLETED, Service
from swarmpy.pb.types_pb2 import UPDATE_ORDER_START_FIRST, UPDATE_ORDER_STOP_FIRST, UpdateOrder
from tests.support import builders
from tests.support.fakes.virtual_loop import run
from tests.support.simulator.swarm.simulation import Swarm

REPLICAS = 10
PARALLELISM = 2
MONITOR_S = 0.5
MAX_BATCH_OVERHEAD_S = 0.2
"""Allowed overhead per batch, on top of the monitor period."""
REPLACED_WITHIN_S = 0.1


async def deploy(swarm: Swarm, order: UpdateOrder.ValueType) -> Service:
    spec = builders.service_spec("web", replicas=REPLICAS)
    spec.update.parallelism, spec.update.monitor_s, spec.update.order = (
        PARALLELISM,
        MONITOR_S,
        order,
    )
    service: Service = await swarm.client().CreateService(CreateServiceRequest(spec=spec))
    await swarm.until(lambda: running_count(swarm) == REPLICAS, 5, "all run")
    await swarm.run_for(5)
    return service


def running_count(swarm: Swarm) -> int:
    return sum(map(len, swarm.running_on().values()))


@pytest.mark.sample(1)
@pytest.mark.slow
@pytest.mark.parametrize(
    "order", [UPDATE_ORDER_STOP_FIRST, UPDATE_ORDER_START_FIRST], ids=["stop first", "start first"]
)
def test_an_update_batch_takes_little_more_than_the_monitor_period(
    order: UpdateOrder.ValueType,
) -> None:
    async def main(_rng: random.Random) -> None:
        async with Swarm(1) as swarm:
            service = await deploy(swarm, order)
            service.spec.task.containers[0].image = "demo:2"
            started_s = asyncio.get_running_loop().time()
            await swarm.client().UpdateService(
                UpdateServiceRequest(service="web", spec=service.spec)
            )
            while service.rollout.state != ROLLOUT_STATE_COMPLETED:
                await swarm.run_for(0.01)
                service = await swarm.client().GetService(GetServiceRequest(service="web"))
            took_s = asyncio.get_running_loop().time() - started_s
            assert took_s / (REPLICAS / PARALLELISM) - MONITOR_S <= MAX_BATCH_OVERHEAD_S

    run(main, 1)


def test_a_killed_container_is_replaced_immediately_without_a_restart_delay() -> None:
    async def main(_rng: random.Random) -> None:
        async with Swarm(1) as swarm:
            await deploy(swarm, UPDATE_ORDER_STOP_FIRST)
            swarm.kill_task(next(node for node, tasks in swarm.running_on().items() if tasks))
            assert running_count(swarm) == REPLICAS - 1
            started_s = asyncio.get_running_loop().time()
            await swarm.until(lambda: running_count(swarm) == REPLICAS, 5, "the task is replaced")
            assert asyncio.get_running_loop().time() - started_s <= REPLACED_WITHIN_S

    run(main, 1)
