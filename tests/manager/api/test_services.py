"""Creating, updating and removing services. The spec version changes only with the task spec."""

import asyncio

import pytest

from swarmpy.errors import (
    AlreadyExists,
    Conflict,
    InUse,
    InvalidInput,
    NotFound,
    OutcomeUnknown,
    SwarmPyError,
    WrongState,
)
from swarmpy.manager.api.workloads.rollouts import Rollouts
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.context import ManagerContext
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    GetServiceRequest,
    ListServicesRequest,
    RemoveServiceRequest,
    RollbackServiceRequest,
    ScaleServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    Secret,
    Service,
)
from swarmpy.pb.specs_pb2 import SecretSpec, ServiceSpec
from swarmpy.pb.types_pb2 import (
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    FileReference,
    PortConfig,
)
from tests.manager.fake_quorum import FakeQuorum
from tests.manager.one_manager import leader_context, put
from tests.support import builders


async def created(ctx: ManagerContext, spec: ServiceSpec | None = None) -> Service:
    request = CreateServiceRequest(spec=spec or builders.service_spec("web", replicas=2))
    return await Services(ctx).create_service(request)


def changed(service: Service, image: str) -> ServiceSpec:
    spec = ServiceSpec()
    spec.CopyFrom(service.spec)
    spec.task.containers[0].image = image
    return spec


async def test_a_new_service_is_stored_as_its_first_version() -> None:
    ctx = await leader_context()
    service = await created(ctx)
    assert service.spec.name == "web"
    assert (service.spec_version, service.ports_allocated) == (1, True)
    assert await Services(ctx).get_service(GetServiceRequest(service="web")) == service


async def test_concurrent_creations_cannot_share_a_name() -> None:
    ctx = await leader_context()
    results = await asyncio.gather(*(created(ctx) for _ in range(4)), return_exceptions=True)
    assert sum(isinstance(result, Service) for result in results) == 1
    assert sum(isinstance(result, AlreadyExists) for result in results) == 3


async def test_a_dependency_cycle_is_rejected() -> None:
    ctx = await leader_context()
    for name, other in (("a", "b"), ("b", "c")):
        spec = builders.service_spec(name)
        spec.depends_on.add(service=other)
        await created(ctx, spec)
    last = builders.service_spec("c")
    await created(ctx, last)
    last.depends_on.add(service="a")
    with pytest.raises(InvalidInput, match="depends_on: has a dependency cycle: "):
        await Services(ctx).update_service(UpdateServiceRequest(service="c", spec=last))


async def test_an_invalid_spec_is_not_stored() -> None:
    ctx = await leader_context()
    with pytest.raises(InvalidInput):
        await created(ctx, ServiceSpec(name="web"))
    assert len(ctx.store.view.services) == 0


async def test_references_are_resolved_to_ids() -> None:
    ctx = await leader_context()
    await put(ctx.store, secrets=[Secret(id="x1", spec=SecretSpec(name="key", data=b"k"))])
    spec = builders.service_spec("web")
    spec.task.containers[0].secrets.append(FileReference(name="key", target="/run/key"))
    service = await created(ctx, spec)
    assert service.spec.task.containers[0].secrets[0].id == "x1"
    spec.name = "other"
    spec.task.containers[0].secrets[0].name = "missing"
    with pytest.raises(NotFound, match="missing"):
        await created(ctx, spec)


async def test_a_published_port_conflict_is_rejected_immediately() -> None:
    ctx = await leader_context()
    port = PortConfig(target=80, published=8080)
    await created(ctx, builders.service_spec("web", ports=[port]))
    with pytest.raises(InUse, match="8080") as refused:
        await created(ctx, builders.service_spec("other", ports=[port]))
    assert "web" in refused.value.message
    assert refused.value.exit_code == 6


async def test_a_task_spec_change_is_a_new_version_and_resets_the_rollout() -> None:
    ctx = await leader_context()
    service = await created(ctx)
    async with ctx.store.update() as tx:
        with tx.services.edit(service.id) as row:
            row.rollout.state = ROLLOUT_STATE_PAUSED
            row.ports_allocated = True
    request = UpdateServiceRequest(service="web", spec=changed(service, "demo:2"))
    updated = await Services(ctx).update_service(request)
    assert updated.spec_version == 2
    assert updated.previous_spec == service.spec
    assert updated.rollout.state == ROLLOUT_STATE_NONE
    assert updated.ports_allocated, "the published ports did not change"


async def test_only_a_port_that_replaces_the_tasks_starts_a_version() -> None:
    ctx = await leader_context()
    service = await created(ctx)
    async with ctx.store.update() as tx:
        with tx.services.edit(service.id) as row:
            row.ports_allocated = True
    spec = ServiceSpec()
    spec.CopyFrom(service.spec)
    spec.replicated.replicas = 5
    spec.endpoint.ports.append(PortConfig(target=80, published=8080))
    updated = await Services(ctx).update_service(UpdateServiceRequest(service="web", spec=spec))
    assert (updated.spec_version, updated.ports_allocated) == (2, False)
    spec.endpoint.ports[0].published = 8081
    updated = await Services(ctx).update_service(UpdateServiceRequest(service="web", spec=spec))
    assert (updated.spec_version, updated.ports_allocated) == (2, False)


async def test_an_update_of_an_older_version_is_a_conflict() -> None:
    ctx = await leader_context()
    service = await created(ctx)
    request = UpdateServiceRequest(
        service="web", version=service.version, spec=changed(service, "demo:2")
    )
    await Services(ctx).update_service(request)
    with pytest.raises(Conflict):
        await Services(ctx).update_service(request)


async def test_a_name_cannot_change() -> None:
    ctx = await leader_context()
    service = await created(ctx)
    spec = changed(service, "demo:2")
    spec.name = "renamed"
    with pytest.raises(InvalidInput):
        await Services(ctx).update_service(UpdateServiceRequest(service="web", spec=spec))


async def test_scaling_creates_no_version_and_no_rollback_target() -> None:
    ctx = await leader_context()
    service = await created(ctx)
    scaled = await Services(ctx).scale_service(ScaleServiceRequest(service="web", replicas=9))
    assert scaled.spec.replicated.replicas == 9
    assert scaled.spec_version == service.spec_version
    assert not scaled.HasField("previous_spec")


@pytest.mark.parametrize(
    ("replicas", "error"),
    [
        pytest.param(3, WrongState, id="a global service has no scale"),
        pytest.param(10**6, InvalidInput, id="above the limit"),
    ],
)
async def test_an_invalid_scale_request_is_rejected(
    replicas: int, error: type[SwarmPyError]
) -> None:
    ctx = await leader_context()
    await created(ctx, builders.service_spec("web", replicas=None))
    with pytest.raises(error):
        await Services(ctx).scale_service(ScaleServiceRequest(service="web", replicas=replicas))


async def test_a_rollback_returns_to_the_previous_spec_once() -> None:
    ctx = await leader_context()
    services, service = Services(ctx), await created(ctx)
    await services.update_service(
        UpdateServiceRequest(service="web", spec=changed(service, "demo:2"))
    )
    back = await Rollouts(ctx).rollback_service(RollbackServiceRequest(service="web"))
    assert back.spec == service.spec
    assert (back.spec_version, back.rollout.spec_version) == (3, 3)
    assert back.rollout.state == ROLLOUT_STATE_ROLLING_BACK
    with pytest.raises(WrongState):
        await Rollouts(ctx).rollback_service(RollbackServiceRequest(service="web"))


async def test_a_removed_service_waits_for_its_tasks_and_cannot_be_changed() -> None:
    ctx = await leader_context()
    service = await created(ctx)
    for _ in range(2):
        await Services(ctx).remove_service(RemoveServiceRequest(service="web"))
    assert ctx.store.view.services.get(service.id).removing
    with pytest.raises(InUse):
        await Services(ctx).scale_service(ScaleServiceRequest(service="web", replicas=1))
    with pytest.raises(InUse, match="'web' is still being removed"):
        await created(ctx)


async def test_the_list_includes_running_and_desired_counts() -> None:
    ctx = await leader_context()
    service = await created(ctx)
    await put(
        ctx.store,
        tasks=[
            builders.task("t1", of=service, slot=1, on="w1", state=TASK_STATE_RUNNING),
            builders.task("t2", of=service, slot=2, on="w1", state=TASK_STATE_FAILED),
        ],
    )
    listed = await Services(ctx).list_services(ListServicesRequest())
    assert [row.id for row in listed.services] == [service.id]
    assert [(t.service_id, t.running, t.wanted) for t in listed.tallies] == [(service.id, 1, 2)]


async def test_a_write_with_an_unknown_outcome_is_not_retried() -> None:
    quorum = FakeQuorum()
    ctx = await leader_context(quorum=quorum)
    quorum.failing = True
    with pytest.raises(OutcomeUnknown):
        await created(ctx)
