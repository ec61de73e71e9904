"""Budgets of executed lines for one object of a large write.

Each has about 10% of headroom. Raising one takes a reason in the commit message.
"""

import asyncio
from collections import Counter
from collections.abc import Awaitable, Callable
from dataclasses import replace

import pytest

from swarmpy.kubernetes.lazy import LazyBackend
from swarmpy.manager.api.files import Configs
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.auth.admission import RPC
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.leader import LeaderState
from swarmpy.pb.control_pb2 import BatchCreateConfigsRequest, DeployStackRequest
from swarmpy.pb.specs_pb2 import ConfigSpec, NetworkSpec, StackSpec
from tests.manager.one_manager import leader_context
from tests.manager.stopped_clock import StoppedClock
from tests.support import builders
from tests.support.operation_count import counting_lines

OBJECTS = 100


def configs(stack: str) -> list[ConfigSpec]:
    return [ConfigSpec(name=f"{stack}_c{number}", data=b"a") for number in range(OBJECTS)]


async def deploy(ctx: ManagerContext, spec: StackSpec) -> None:
    token = RPC.set("DeployStack")  # some warnings are computed only for API calls
    try:
        await Stacks(ctx).deploy_stack(DeployStackRequest(spec=spec))
    finally:
        RPC.reset(token)


async def deploy_configs(ctx: ManagerContext, name: str) -> None:
    await deploy(ctx, StackSpec(name=name, configs=configs(name)))


async def create_configs(ctx: ManagerContext, name: str) -> None:
    await Configs(ctx).batch_create_configs(BatchCreateConfigsRequest(specs=configs(name)))


def stack_of_services(name: str, image: str) -> StackSpec:
    spec = StackSpec(name=name, networks=[NetworkSpec(name=f"{name}_default")])
    for number in range(OBJECTS):
        service = builders.service_spec(f"{name}_s{number}", task=builders.task_spec(image))
        service.task.networks.add(network=f"{name}_default")
        spec.services.append(service)
    return spec


def assert_within(budget: int, lines: Counter[str]) -> None:
    assert 0 < lines.total() / OBJECTS <= budget, lines.most_common(10)


@pytest.mark.parametrize(
    ("name", "image", "budget"),
    [
        pytest.param("new", "demo:1", 2200, id="created"),
        pytest.param("shop", "demo:1", 1900, id="unchanged"),
        pytest.param("shop", "demo:2", 4850, id="updated"),
    ],
)
async def test_a_service_of_a_large_stack(name: str, image: str, budget: int) -> None:
    """Counts the call up to its commit. The first deployment builds the indexes."""
    ctx = replace(await leader_context(guarded=False), kubernetes=LazyBackend())
    await deploy(ctx, stack_of_services("shop", "demo:1"))
    spec = stack_of_services(name, image)
    with counting_lines() as lines:
        await deploy(ctx, spec)
    services = ctx.store.view.services.by("stack_id", ctx.store.view.stacks.resolve(name).id)
    assert [row.spec.task.containers[0].image for row in services] == [image] * OBJECTS
    assert_within(budget, lines)


@pytest.mark.parametrize(("write", "budget"), [(create_configs, 140), (deploy_configs, 290)])
async def test_a_config_of_a_large_write(
    write: Callable[[ManagerContext, str], Awaitable[None]], budget: int
) -> None:
    """Also counts what the leader's background tasks do with the commit."""
    clock = StoppedClock()
    ctx = replace(await leader_context(clock, guarded=False), kubernetes=LazyBackend())
    async with asyncio.TaskGroup() as group:
        running = group.create_task(LeaderState(ctx).run())
        for name in ("first", "second"):
            with counting_lines() as lines:
                await write(ctx, name)
                for _ in range(5):
                    await clock.advance(0.03)
        running.cancel()
    assert len(ctx.store.view.configs) == 2 * OBJECTS
    assert_within(budget, lines)
