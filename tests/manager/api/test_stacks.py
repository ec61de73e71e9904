"""A stack is deployed atomically."""

from dataclasses import replace

import pytest

from swarmpy.core.orchestrator.cron import new_run
from swarmpy.errors import InUse, InvalidInput, NotFound, NotLeader
from swarmpy.manager.api.stack.stacks import Stacks
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    GetStackRequest,
    ListStacksRequest,
    RemoveStackRequest,
)
from swarmpy.pb.specs_pb2 import ConfigSpec, NetworkSpec, SecretSpec, ServiceSpec, StackSpec
from swarmpy.pb.types_pb2 import FileReference, PortConfig
from tests.manager.fake_quorum import FakeConsensus, FakeQuorum
from tests.manager.one_manager import leader_context, put
from tests.support import builders


def web(image: str = "demo:1") -> ServiceSpec:
    spec = builders.service_spec("shop_web", task=builders.task_spec(image))
    spec.task.containers[0].configs.append(FileReference(name="shop_conf", target="/conf"))
    return spec


def shop(*services: ServiceSpec) -> StackSpec:
    return StackSpec(
        name="shop",
        services=services or [web()],
        networks=[NetworkSpec(name="shop_default")],
        configs=[ConfigSpec(name="shop_conf", data=b"a = 1")],
        source="services: {}",
    )


async def deploy(ctx: ManagerContext, spec: StackSpec) -> DeployStackResponse:
    return await Stacks(ctx).deploy_stack(DeployStackRequest(spec=spec))


def actions(response: DeployStackResponse) -> set[tuple[str, str, str]]:
    return {(change.kind, change.name, change.action) for change in response.changes}


async def test_a_deployment_creates_everything_in_one_transaction() -> None:
    ctx = await leader_context()
    before = ctx.store.index
    response = await deploy(ctx, shop())
    assert ctx.store.index == before + 1
    assert actions(response) == {
        ("service", "shop_web", "created"),
        ("network", "shop_default", "created"),
        ("config", "shop_conf", "created"),
    }
    (service,) = response.services
    assert (service.spec_version, service.stack_id) == (1, response.stack.id)
    assert service.spec.task.containers[0].configs[0].id in ctx.store.view.configs
    assert response.stack.source == "services: {}"


@pytest.mark.parametrize(
    ("broken", "error"),
    [
        pytest.param(ServiceSpec(name="shop_bad"), InvalidInput, id="a service without a task"),
        pytest.param(
            builders.service_spec("shop_bad", ports=[PortConfig(target=80, published=8080)]),
            InUse,
            id="a port that is taken",
        ),
    ],
)
async def test_one_invalid_service_rejects_the_whole_deployment(
    broken: ServiceSpec, error: type[Exception]
) -> None:
    ctx = await leader_context()
    taken = builders.service_spec("other", ports=[PortConfig(target=80, published=8080)])
    await put(ctx.store, services=[builders.service("s1", taken)])
    before = ctx.store.index
    with pytest.raises(error):
        await deploy(ctx, shop(web(), broken))
    assert ctx.store.index == before
    assert len(ctx.store.view.stacks) == 0


async def test_a_dangling_reference_rejects_the_whole_deployment() -> None:
    ctx = await leader_context()
    spec = shop()
    del spec.configs[:]
    with pytest.raises(NotFound):
        await deploy(ctx, spec)
    assert len(ctx.store.view.stacks) == len(ctx.store.view.networks) == 0


async def test_the_same_manifest_again_changes_nothing() -> None:
    ctx = await leader_context()
    await deploy(ctx, shop())
    before = ctx.store.index
    again = await deploy(ctx, shop())
    assert ctx.store.index == before
    assert {action for _, _, action in actions(again)} == {"unchanged"}


async def test_a_changed_manifest_updates_and_removes() -> None:
    ctx = await leader_context()
    await deploy(ctx, shop(web(), builders.service_spec("shop_old")))
    response = await deploy(ctx, shop(web("demo:2")))
    assert ("service", "shop_web", "updated") in actions(response)
    assert ("service", "shop_old", "removed") in actions(response)
    (service,) = response.services
    assert (service.spec_version, service.previous_spec.task.containers[0].image) == (2, "demo:1")
    (old,) = ctx.store.view.services.by("name", "shop_old")
    assert old.removing


async def test_removing_a_stack_stops_its_services_first() -> None:
    ctx = await leader_context()
    await deploy(ctx, shop())
    for _ in range(2):
        await Stacks(ctx).remove_stack(RemoveStackRequest(stack="shop"))
    (service,) = ctx.store.view.services.by("name", "shop_web")
    assert service.removing
    assert ctx.store.view.stacks.resolve("shop").removing
    with pytest.raises(InUse):
        await deploy(ctx, shop())


async def test_a_stack_is_listed_with_its_task_counts() -> None:
    ctx = await leader_context()
    await deploy(ctx, shop())
    (summary,) = (await Stacks(ctx).list_stacks(ListStacksRequest())).stacks
    assert (summary.services, summary.tasks_running, summary.tasks_wanted) == (1, 0, 1)
    whole = await Stacks(ctx).get_stack(GetStackRequest(stack="shop"))
    assert [row.spec.name for row in whole.services] == ["shop_web"]


async def test_a_stack_creates_updates_and_removes_its_cron_jobs() -> None:
    ctx = await leader_context()
    spec = shop()
    nightly = builders.cron_job_spec("shop_nightly")
    nightly.job.task.containers[0].configs.append(FileReference(name="shop_conf", target="/conf"))
    spec.cron_jobs.append(nightly)
    response = await deploy(ctx, spec)
    assert ("cron job", "shop_nightly", "created") in actions(response)
    (row,) = ctx.store.view.cron_jobs
    assert (row.stack_id, row.considered_until_ms) == (response.stack.id, ctx.now_ms)
    run = new_run(row, name="1", scheduled_at_ms=60_000)
    run.id = "run"
    await put(ctx.store, services=[run])
    spec.cron_jobs[0].schedule = "@daily"
    again = await deploy(ctx, spec)
    assert ("cron job", "shop_nightly", "updated") in actions(again)
    assert [service.spec.name for service in again.services] == ["shop_web"]
    del spec.cron_jobs[:]
    del spec.services[0].task.containers[0].configs[:]
    del spec.configs[:]
    without = await deploy(ctx, spec)
    assert ("cron job", "shop_nightly", "removed") in actions(without)
    assert ctx.store.view.cron_jobs.get(row.id).removing
    assert len(ctx.store.view.configs) == 1, "the run still reads it"


class CutOffLeader(FakeConsensus):
    """A member that still takes itself for the leader, but cannot reach a majority."""

    async def read_barrier(self) -> None:
        raise NotLeader.ask("")


async def test_a_deposed_leader_does_not_report_a_stack_as_unchanged() -> None:
    quorum = FakeQuorum()
    ctx = await leader_context(quorum=quorum)
    await deploy(ctx, shop())
    with pytest.raises(NotLeader):
        await deploy(replace(ctx, consensus=CutOffLeader(quorum, ctx.node_id)), shop())


async def test_a_revision_keeps_every_field_of_a_file_except_its_contents() -> None:
    fields = {"name": "shop_file", "labels": {"a": "b"}, "template": True}
    for kind in (ConfigSpec, SecretSpec):
        assert set(kind.DESCRIPTOR.fields_by_name) == {*fields, "data", "entries"}
    ctx = await leader_context()
    spec = StackSpec(
        name="shop", configs=[fields | {"data": b"a"}], secrets=[fields | {"entries": {"k": b"a"}}]
    )
    await deploy(ctx, spec)
    [revision] = ctx.store.view.stack_revisions
    assert revision.spec == StackSpec(name="shop", configs=[fields], secrets=[fields])
