"""The first task to report an image digest pins it, and a rollback restores it."""

from swarmpy.manager.api.workloads.rollouts import Rollouts
from swarmpy.manager.api.workloads.services import Services
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.dispatcher.statuses import write_status
from swarmpy.pb.control_pb2 import (
    CreateServiceRequest,
    RollbackServiceRequest,
    UpdateServiceRequest,
)
from swarmpy.pb.objects_pb2 import Service, Task, TaskStatus
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import TASK_STATE_ASSIGNED, TASK_STATE_READY
from tests.manager.one_manager import leader_context, put
from tests.support.builders import service_spec

D1, D2 = "sha256:" + "1" * 64, "sha256:" + "2" * 64


def spec(image: str) -> ServiceSpec:
    wanted = service_spec("web")
    wanted.task.containers[0].image = image
    return wanted


async def report(ctx: ManagerContext, service: Service, task_id: str, digest: str) -> Task:
    """Create a task of a service and have it report an image digest."""
    row = Task(id=task_id, service_id=service.id, spec_version=service.spec_version, node_id="n")
    row.status.state = TASK_STATE_ASSIGNED
    await put(ctx.store, tasks=[row])
    status = TaskStatus(state=TASK_STATE_READY)
    status.image_digests[service.spec.task.containers[0].image] = digest
    async with ctx.store.update() as tx:
        write_status(ctx, tx, task_id, status)
    return ctx.store.view.tasks.get(task_id)


async def test_the_first_report_pins_the_digest_for_the_service_and_its_tasks() -> None:
    ctx = await leader_context()
    service = await Services(ctx).create_service(CreateServiceRequest(spec=spec("app:1")))
    first = await report(ctx, service, "t1", D1)
    late = await report(ctx, service, "t2", D2)
    pins = ctx.store.view.services.get(service.id).image_pins
    assert (pins.spec_version, dict(pins.digests)) == (1, {"app:1": D1})
    assert dict(first.image_digests) == dict(late.image_digests) == {"app:1": D1}
    assert ctx.store.view.services.get(service.id).spec == service.spec, "the spec is not changed"


async def test_a_rollback_restores_the_earlier_digest() -> None:
    ctx = await leader_context()
    services = Services(ctx)
    service = await services.create_service(CreateServiceRequest(spec=spec("app:1")))
    await report(ctx, service, "t1", D1)
    service = await services.update_service(UpdateServiceRequest(service="web", spec=spec("app:2")))
    await report(ctx, service, "t2", D2)
    back = await Rollouts(ctx).rollback_service(RollbackServiceRequest(service="web"))
    assert (back.image_pins.spec_version, dict(back.image_pins.digests)) == (3, {"app:1": D1})
