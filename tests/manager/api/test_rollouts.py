"""Rolling back, pausing and resuming services, and their revision history."""

import pytest

from swarmpy.core.model.actions import SetRollout
from swarmpy.core.orchestrator.reaper import reap
from swarmpy.errors import NotFound, WrongState
from swarmpy.manager.api.workloads.rollouts import Rollouts
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.deploy.history.service_revisions import REVISIONS_KEPT
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    ListRevisionsRequest,
    PauseServiceRequest,
    RestartServiceRequest,
    ResumeServiceRequest,
    RollbackServiceRequest,
    ScaleServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    RolloutStatus,
    Secret,
    Service,
)
from swarmpy.pb.specs_pb2 import SecretSpec
from swarmpy.pb.types_pb2 import FileReference
from tests.manager.one_manager import leader_context, put
from tests.support import builders


def web(image: str, *, replicas: int = 2) -> UpdateServiceRequest:
    spec = builders.service_spec("web", replicas=replicas, task=builders.task_spec(image))
    return UpdateServiceRequest(service="web", spec=spec)


async def with_images(*images: str, reason: str = "") -> ManagerContext:
    """Return a leader with a service `web` that was updated to each of these images in turn."""
    ctx = await leader_context()
    first, *others = [web(image) for image in images]
    await Services(ctx).create_service(CreateServiceRequest(spec=first.spec))
    for request in others:
        request.reason = reason
        await Services(ctx).update_service(request)
    return ctx


async def history(ctx: ManagerContext) -> list[tuple[int, str, str]]:
    listed = await Rollouts(ctx).list_revisions(ListRevisionsRequest(service="web"))
    return [(row.number, row.spec.task.containers[0].image, row.reason) for row in listed.revisions]


async def roll_back(ctx: ManagerContext, revision: int = 0) -> Service:
    request = RollbackServiceRequest(service="web", revision=revision)
    return await Rollouts(ctx).rollback_service(request)


async def test_every_change_of_the_spec_is_a_revision_with_its_reason() -> None:
    ctx = await with_images("demo:1", "demo:2", reason="faster")
    await Services(ctx).scale_service(ScaleServiceRequest(service="web", replicas=5))
    await Rollouts(ctx).restart_service(RestartServiceRequest(service="web"))
    await roll_back(ctx)
    assert await history(ctx) == [
        (1, "demo:1", "created"),
        (2, "demo:2", "faster"),
        (3, "demo:2", "restarted"),
        (4, "demo:1", "rolled back"),
    ]


@pytest.mark.parametrize(("revision", "image"), [(0, "demo:2"), (1, "demo:1")])
async def test_a_rollback_keeps_the_current_replica_count(revision: int, image: str) -> None:
    ctx = await with_images("demo:1", "demo:2", "demo:3")
    await Services(ctx).update_service(web("demo:3", replicas=7))
    service = await roll_back(ctx, revision)
    assert service.spec.task.containers[0].image == image
    assert service.spec.replicated.replicas == 7


async def test_a_service_can_be_restored_to_any_revision() -> None:
    ctx = await with_images("demo:1", "demo:2", "demo:3")
    service = await roll_back(ctx, 1)
    assert service.rollout.state == ROLLOUT_STATE_ROLLING_BACK
    assert (await history(ctx))[-1] == (4, "demo:1", "rolled back to revision 1")
    assert (await roll_back(ctx, 3)).spec.task.containers[0].image == "demo:3"


async def test_a_missing_rollback_target_is_reported() -> None:
    ctx = await with_images("demo:1")
    with pytest.raises(WrongState, match="no previous spec"):
        await roll_back(ctx)
    with pytest.raises(NotFound, match="no revision 7; available: 1"):
        await roll_back(ctx, 7)


async def test_a_rollback_to_a_revision_with_a_deleted_secret_fails() -> None:
    ctx = await leader_context()
    await put(ctx.store, secrets=[Secret(id="s1", spec=SecretSpec(name="key"))])
    request = web("demo:1")
    request.spec.task.containers[0].secrets.append(FileReference(name="key", target="/key"))
    await Services(ctx).create_service(CreateServiceRequest(spec=request.spec))
    await Services(ctx).update_service(web("demo:2"))
    async with ctx.store.update() as tx:
        tx.secrets.delete("s1")
    with pytest.raises(NotFound, match="secret 'key' not found"):
        await roll_back(ctx, 1)


async def test_the_number_of_revisions_is_limited() -> None:
    ctx = await with_images(*(f"demo:{n}" for n in range(1, REVISIONS_KEPT + 4)))
    assert [number for number, _, _ in await history(ctx)] == list(range(3, REVISIONS_KEPT + 4))
    fewer = web("demo:last")
    fewer.spec.revisions_kept = 1
    await Services(ctx).update_service(fewer)
    assert len(await history(ctx)) == 2


async def test_an_automatic_rollback_records_a_revision() -> None:
    ctx = await with_images("demo:1", "demo:2")
    (service,) = ctx.store.view.services
    status = RolloutStatus(state=ROLLOUT_STATE_ROLLING_BACK, message="web.1 failed")
    async with ctx.store.update() as tx:
        apply_actions(tx, [SetRollout(service.id, status, service.proven_revision)], ctx.ids, 0)
    assert (await history(ctx))[-1] == (3, "demo:1", "rolled back: web.1 failed")


async def test_deleting_a_service_deletes_its_revisions() -> None:
    ctx = await with_images("demo:1", "demo:2")
    (service,) = ctx.store.view.services
    gone = Service()
    gone.CopyFrom(service)
    gone.removing = True
    decision = reap(service.id, gone, [], {}, 0, ctx.store.view.revisions)
    async with ctx.store.update() as tx:
        apply_actions(tx, decision.actions, ctx.ids, 0)
    assert not list(ctx.store.view.revisions)
    assert not list(ctx.store.view.services)


async def test_a_service_is_paused_and_resumed() -> None:
    ctx = await with_images("demo:1")
    assert (await Rollouts(ctx).pause_service(PauseServiceRequest(service="web"))).paused
    (service,) = ctx.store.view.services
    async with ctx.store.update() as tx:
        with tx.services.edit(service.id) as row:
            row.rollout.state = ROLLOUT_STATE_PAUSED
    resumed = await Rollouts(ctx).resume_service(ResumeServiceRequest(service="web"))
    assert not resumed.paused
    assert resumed.rollout.state == ROLLOUT_STATE_UPDATING
    assert resumed.rollout.resumed_at_ms == ctx.now_ms
