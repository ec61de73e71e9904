"""The cost of a large write is linear in the number of its objects."""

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
from tests.support.operation_count import assert_same_cost, counting_lines

SIZES = (10, 50, 90)
"""Equally spaced, so that each step adds the same number of objects."""


def configs(stack: str, count: int) -> list[ConfigSpec]:
    return [ConfigSpec(name=f"{stack}_c{number}", data=b"a") for number in range(count)]


async def deploy(ctx: ManagerContext, spec: StackSpec) -> None:
    token = RPC.set("DeployStack")  # some warnings are computed only for API calls
    try:
        await Stacks(ctx).deploy_stack(DeployStackRequest(spec=spec))
    finally:
        RPC.reset(token)


async def deploy_configs(ctx: ManagerContext, name: str, count: int) -> None:
    await deploy(ctx, StackSpec(name=name, configs=configs(name, count)))


async def create_configs(ctx: ManagerContext, name: str, count: int) -> None:
    await Configs(ctx).batch_create_configs(BatchCreateConfigsRequest(specs=configs(name, count)))


def stack_of_services(name: str, image: str, count: int) -> StackSpec:
    spec = StackSpec(name=name, networks=[NetworkSpec(name=f"{name}_default")])
    for number in range(count):
        service = builders.service_spec(f"{name}_s{number}", task=builders.task_spec(image))
        service.task.networks.add(network=f"{name}_default")
        spec.services.append(service)
    return spec


async def assert_linear(cost: Callable[[int], Awaitable[Counter[str]]]) -> None:
    small, medium, large = [await cost(count) for count in SIZES]
    assert_same_cost(medium - small, large - medium)


@pytest.mark.parametrize(
    ("name", "image"),
    [
        pytest.param("new", "demo:1", id="created"),
        pytest.param("shop", "demo:1", id="unchanged"),
        pytest.param("shop", "demo:2", id="updated"),
    ],
)
async def test_the_services_of_a_large_stack(name: str, image: str) -> None:
    """Counts the call up to its commit. The first deployment builds the indexes."""

    async def cost(count: int) -> Counter[str]:
        ctx = replace(await leader_context(guarded=False), kubernetes=LazyBackend())
        await deploy(ctx, stack_of_services("shop", "demo:1", count))
        spec = stack_of_services(name, image, count)
        with counting_lines() as lines:
            await deploy(ctx, spec)
        services = ctx.store.view.services.by("stack_id", ctx.store.view.stacks.resolve(name).id)
        assert [row.spec.task.containers[0].image for row in services] == [image] * count
        return lines

    await assert_linear(cost)


@pytest.mark.parametrize("write", [create_configs, deploy_configs])
async def test_the_configs_of_a_large_write(
    write: Callable[[ManagerContext, str, int], Awaitable[None]],
) -> None:
    """Also counts what the leader's background tasks do with the commit."""

    async def cost(count: int) -> Counter[str]:
        clock = StoppedClock()
        ctx = replace(await leader_context(clock, guarded=False), kubernetes=LazyBackend())
        async with asyncio.TaskGroup() as group:
            running = group.create_task(LeaderState(ctx).run())
            for name in ("first", "second"):
                with counting_lines() as lines:
                    await write(ctx, name, count)
                    for _ in range(5):
                        await clock.advance(0.03)
            running.cancel()
        assert len(ctx.store.view.configs) == 2 * count
        return lines

    await assert_linear(cost)
