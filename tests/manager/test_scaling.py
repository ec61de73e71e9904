"""The leader's work for one change does not grow with the number of services."""

import asyncio
from collections import Counter
from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager, nullcontext
from dataclasses import replace

import pytest

from swarmpy.core.release.verdict import UNPLACED_MS
from swarmpy.kubernetes.backend import Backend
from swarmpy.manager.api.objects import Objects
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.workloads.service_changes import init_service
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.session import Session
from swarmpy.manager.kubernetes.handler import KubernetesObjects
from swarmpy.manager.leader import LeaderState
from swarmpy.pb.control_pb2 import (
    ApplyObjectsRequest,
    CreateServiceRequest,
    DeployStackRequest,
    RemoveServiceRequest,
    ScaleServiceRequest,
    WriteKubernetesObjectsRequest,
)
from swarmpy.pb.dispatcher_pb2 import TaskReport
from swarmpy.pb.objects_pb2 import Network, Service, Task, TaskStatus
from swarmpy.pb.specs_pb2 import ConfigSpec, NetworkSpec, ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import (
    NODE_ROLE_WORKER,
    TASK_STATE_RUNNING,
    TASK_STATE_SHUTDOWN,
    TASK_STATE_STARTING,
    TaskState,
)
from tests.manager.kubernetes import swarm as kubernetes
from tests.manager.one_manager import leader_context, put
from tests.manager.stopped_clock import StoppedClock
from tests.support import builders
from tests.support.operation_count import assert_same_cost, counting_lines

SIZES = (10, 100)
REPLICAS = 2


def plain(name: str) -> ServiceSpec:
    return builders.service_spec(name, replicas=REPLICAS)


def attached(name: str) -> ServiceSpec:
    spec = plain(name)
    spec.task.networks.add(network="net")
    spec.endpoint.ports.add(target=80, published=10_000 + int(name.removeprefix("s")))
    return spec


def prioritized(name: str) -> ServiceSpec:
    spec = plain(name)
    spec.task.priority = int(name.removeprefix("s"))
    return spec


def without_feasible_node(name: str) -> ServiceSpec:
    spec = plain(name)
    spec.task.placement.constraints.append(f"node.labels.for=={name}")
    return spec


def too_large(name: str) -> ServiceSpec:
    spec = plain(name)
    spec.task.reservations.nano_cpus = 1000 * 10**9
    return spec


class Leader:
    """A leader with all of its background tasks, three workers and a network."""

    def __init__(self, ctx: ManagerContext, clock: StoppedClock) -> None:
        self.ctx, self.clock = ctx, clock
        self.state = LeaderState(ctx)

    async def settle(self) -> None:
        """Let the batching delays pass until nothing is committed any more."""
        index = 0
        while index != self.ctx.store.index:
            index = self.ctx.store.index
            await self.clock.advance(0.03)

    async def create(self, spec: ServiceSpec) -> Service:
        created = await Services(self.ctx).create_service(CreateServiceRequest(spec=spec))
        await self.settle()
        return created

    async def report(self, task: Task, state: TaskState.ValueType) -> None:
        report = TaskReport(task_id=task.id, sequence=1, status=TaskStatus(state=state))
        self.state.statuses.report(Session(task.node_id, NODE_ROLE_WORKER), [report])
        await self.clock.advance(self.ctx.settings.status_delay_s)
        await self.settle()
        assert self.ctx.store.view.tasks.get(task.id).status.state == state


@asynccontextmanager
async def leader_with(count: int, make: Callable[[str], ServiceSpec]) -> AsyncIterator[Leader]:
    clock = StoppedClock()
    ctx = replace(await leader_context(clock, guarded=False), kubernetes=Backend())
    await put(
        ctx.store,
        nodes=[builders.node(f"w{number}") for number in range(3)],
        networks=[Network(id="n1", spec=NetworkSpec(name="net", subnet="10.64.0.0/16"))],
        services=[init_service(Service(id=f"id{n}", spec=make(f"s{n}"))) for n in range(count)],
    )
    async with asyncio.TaskGroup() as group:
        leader = Leader(ctx, clock)
        running = group.create_task(leader.state.run())
        await leader.settle()
        assert len(ctx.store.view.tasks) == count * REPLICAS
        yield leader
        running.cancel()


async def costs(
    make: Callable[[str], ServiceSpec], change: Callable[[Leader, int], Awaitable[None]]
) -> list[Counter[str]]:
    """Return the cost of a change in each size of swarm. A first change builds the indexes."""
    found = []
    for count in SIZES:
        async with leader_with(count, make) as leader:
            await change(leader, 0)
            with counting_lines() as lines:
                await change(leader, 1)
            found.append(lines)
    return found


@pytest.mark.parametrize("make", [plain, attached, without_feasible_node, too_large])
async def test_creating_a_service(make: Callable[[str], ServiceSpec]) -> None:
    async def change(leader: Leader, number: int) -> None:
        service = await leader.create(make(f"s{1000 + number}"))
        tasks = leader.ctx.store.view.tasks.by("service_id", service.id)
        assert [bool(task.node_id or task.pending_reason) for task in tasks] == [True] * REPLICAS

    assert_same_cost(*await costs(make, change))


@pytest.mark.parametrize(
    "state", [TASK_STATE_STARTING, TASK_STATE_RUNNING], ids=["starting", "running"]
)
async def test_a_task_status(state: TaskState.ValueType) -> None:
    async def change(leader: Leader, number: int) -> None:
        tasks = leader.ctx.store.view.tasks.by("service_id", "id0")
        await leader.report(sorted(tasks, key=lambda task: task.slot)[number], state)

    assert_same_cost(*await costs(plain, change))


async def test_ignoring_tasks_that_are_starting_does_not_delay_a_verdict() -> None:
    async with leader_with(0, plain) as leader:
        await leader.create(without_feasible_node("web"))
        [revision] = leader.ctx.store.view.revisions
        await leader.clock.advance(
            (revision.created_at_ms - leader.ctx.now_ms + UNPLACED_MS - 1) / 1000
        )
        assert [row.verdict.is_unplaceable for row in leader.ctx.store.view.revisions] == [False]
        await leader.clock.advance(0.002)
        assert [row.verdict.is_unplaceable for row in leader.ctx.store.view.revisions] == [True]


async def test_services_that_are_created_together_share_each_commit() -> None:
    async with leader_with(0, plain) as leader:
        store, api = leader.ctx.store, Services(leader.ctx)
        before = store.index
        requests = (CreateServiceRequest(spec=plain(f"s{number}")) for number in range(16))
        await asyncio.gather(*map(api.create_service, requests))
        await leader.settle()
        assert [bool(task.node_id) for task in store.view.tasks] == [True] * 16 * REPLICAS
        assert store.index - before == len(["services", "tasks", "assignments"])


async def test_deployments_of_different_stacks_do_not_wait_for_each_other() -> None:
    async with leader_with(0, plain) as leader:
        store, api = leader.ctx.store, Stacks(leader.ctx)

        async def deploy(name: str) -> None:
            spec = StackSpec(name=name, configs=[ConfigSpec(name=f"{name}_page", data=b"text")])
            await api.deploy_stack(DeployStackRequest(spec=spec))

        await deploy("first")  # it records the capabilities in use
        await leader.settle()
        before = store.index
        await asyncio.gather(*(deploy(f"shop{number}") for number in range(8)))
        await leader.settle()
        assert len(store.view.stacks) == 9
        assert store.index - before == len(["deployments", "outcomes"])


@pytest.mark.parametrize("make", [plain, attached, without_feasible_node])
async def test_scaling_and_removing_a_service(make: Callable[[str], ServiceSpec]) -> None:
    async def change(leader: Leader, number: int) -> None:
        store, api = leader.ctx.store, Services(leader.ctx)
        service = await leader.create(plain(f"s{1000 + number}"))
        await api.scale_service(ScaleServiceRequest(service=service.id, replicas=3))
        await leader.settle()
        await api.remove_service(RemoveServiceRequest(service=service.id))
        await leader.settle()
        async with store.update() as tx:
            for task in store.view.tasks.by("service_id", service.id):
                with tx.tasks.edit(task.id) as stopped:
                    stopped.status.state = TASK_STATE_SHUTDOWN
        await leader.settle()
        assert service.id not in store.view.services

    assert_same_cost(*await costs(make, change))


@pytest.mark.parametrize("make", [attached, prioritized])
async def test_a_node_that_joins(make: Callable[[str], ServiceSpec]) -> None:
    async def change(leader: Leader, number: int) -> None:
        await put(leader.ctx.store, nodes=[builders.node(f"new{number}")])
        await leader.settle()

    assert_same_cost(*await costs(make, change))


async def test_creating_a_network() -> None:
    async def change(leader: Leader, number: int) -> None:
        spec = NetworkSpec(name=f"other{number}")
        await put(leader.ctx.store, networks=[Network(id=spec.name, spec=spec)])
        await leader.settle()
        assert leader.ctx.store.view.networks.get(spec.name).subnet

    assert_same_cost(*await costs(attached, change))


async def test_deploying_and_changing_a_stack() -> None:
    async def change(leader: Leader, number: int) -> None:
        name = f"shop{number}"
        for content in (b"first", b"first", b"second"):
            web, config = plain(f"{name}_web"), ConfigSpec(name=f"{name}_page", data=content)
            web.task.networks.add(network=f"{name}_default")
            web.task.containers[0].configs.add(name=config.name, target="/page")
            network = NetworkSpec(name=f"{name}_default")
            spec = StackSpec(name=name, services=[web], configs=[config], networks=[network])
            await Stacks(leader.ctx).deploy_stack(DeployStackRequest(spec=spec))
            await leader.settle()
        [service] = leader.ctx.store.view.services.by("name", f"{name}_web")
        assert service.spec_version == 2

    assert_same_cost(*await costs(attached, change))


async def apply_natively(leader: Leader, names: list[str]) -> None:
    specs = [plain(f"a_{name}") for name in names]
    request = ApplyObjectsRequest(stacks=[StackSpec(name="a", services=specs)])
    await Objects(leader.ctx).apply_objects(request)


async def apply_with_kubernetes(leader: Leader, names: list[str]) -> None:
    objects = [kubernetes.deployment(name) for name in names]
    for name in names:
        spec = {"selector": {"app": name}, "ports": [{"port": 80}]}
        objects.append(kubernetes.new("v1", "Service", name, spec=spec))
    request = WriteKubernetesObjectsRequest(writes=map(kubernetes.put, objects))
    await KubernetesObjects(leader.ctx).write_kubernetes_objects(request)


@pytest.mark.slow
@pytest.mark.parametrize("apply", [apply_natively, apply_with_kubernetes])
async def test_adding_a_service_to_a_large_stack(
    apply: Callable[[Leader, list[str]], Awaitable[None]],
) -> None:
    found = []
    for count in SIZES:
        async with leader_with(0, plain) as leader:
            for names in ([f"app{number}" for number in range(count)], ["first"], ["second"]):
                with counting_lines() if names == ["second"] else nullcontext(Counter()) as lines:
                    await apply(leader, names)
                    await leader.settle()
            assert len(leader.ctx.store.view.services) == count + 2
            found.append(lines)
    assert_same_cost(*found)
