"""A write warns of the fields that the runtime of a possible node would ignore."""

from collections.abc import Awaitable

import pytest

from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.api.workloads.cron_jobs import CronJobs
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    CreateCronJobRequest,
    CreateServiceRequest,
    DeployStackRequest,
    ScaleServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import AVAILABILITY_DRAIN
from swarmpy.rpc.call_warnings import handled_by
from tests.manager.one_manager import leader_context, put
from tests.support import builders

WARNING = (
    "service shop_web: the process runtime on node p1 ignores cap_drop, read_only; "
    "to apply this, run the tasks on nodes with a Docker Engine"
)


async def cluster(process_nodes: int = 1) -> ManagerContext:
    """Besides the active process nodes, it has a Docker node and a drained process node."""
    names = ["docker", "drained", *(f"p{number + 1}" for number in range(process_nodes))]
    nodes = [builders.node(name) for name in names]
    for node in nodes:
        node.description.engine = "docker 28.5.0" if node.id == "docker" else "process"
    nodes[1].spec.availability = AVAILABILITY_DRAIN
    ctx = await leader_context()
    await put(ctx.store, nodes=nodes)
    return ctx


def hardened(*constraints: str) -> ServiceSpec:
    spec = builders.service_spec("shop_web", task=builders.task_spec(constraints=constraints))
    spec.task.containers[0].read_only = True
    spec.task.containers[0].cap_drop.append("ALL")
    return spec


async def warnings_of(call: Awaitable[object]) -> list[str]:
    found: list[str] = []
    with handled_by(found.append):
        await call
    return found


async def create(ctx: ManagerContext, spec: ServiceSpec) -> list[str]:
    return await warnings_of(Services(ctx).create_service(CreateServiceRequest(spec=spec)))


@pytest.mark.parametrize("dry_run", [False, True])
async def test_a_deployment_and_its_plan_warn(dry_run: bool) -> None:
    request = DeployStackRequest(
        reads_outcome=True, spec=StackSpec(name="shop", services=[hardened()]), dry_run=dry_run
    )
    assert await warnings_of(Stacks(await cluster()).deploy_stack(request)) == [WARNING]


async def test_a_service_warns_when_its_tasks_change_but_not_when_it_is_scaled() -> None:
    ctx, spec = await cluster(), hardened()
    assert await create(ctx, spec) == [WARNING]
    scale = ScaleServiceRequest(service="shop_web", replicas=3)
    assert await warnings_of(Services(ctx).scale_service(scale)) == []
    spec.task.containers[0].image = "demo:2"
    update = UpdateServiceRequest(service="shop_web", spec=spec)
    assert await warnings_of(Services(ctx).update_service(update)) == [WARNING]


async def test_a_cron_job_warns() -> None:
    spec = builders.cron_job_spec()
    spec.job.task.CopyFrom(hardened().task)
    call = CronJobs(await cluster()).create_cron_job(CreateCronJobRequest(spec=spec))
    assert await warnings_of(call) == [WARNING.replace("service shop_web", f"cron job {spec.name}")]


async def test_only_nodes_that_could_run_the_service_count() -> None:
    assert await create(await cluster(), hardened("node.hostname==docker")) == []
    assert await create(await cluster(process_nodes=0), hardened()) == []
    assert await create(await cluster(), builders.service_spec()) == []


async def test_a_long_list_of_nodes_is_shortened() -> None:
    found = await create(await cluster(process_nodes=5), hardened())
    assert found == [WARNING.replace("node p1", "nodes p1, p2, p3 and 2 more")]


async def test_the_docker_runtime_warns_too() -> None:
    spec = builders.service_spec()
    spec.task.containers.add(name="proxy", image="proxy:1", hostname="other")
    assert await create(await cluster(), spec) == [
        "service web: the docker runtime on node docker ignores hostname; "
        "set this on the pod's first container"
    ]
