"""Records what is known of a service's images: the digests that nodes report, and platforms."""

from collections.abc import Mapping, Sequence

from swarmpy.core.container.images import digests_for, pins_after
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import TASK_STATE_ASSIGNED
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def pin_reported_digests(tx: Transaction, task: Task) -> None:
    """Pin the image digests that a task reports, so that its replacements run the same images.

    `task` must be an object that this transaction writes.
    """
    service = tx.services.find(task.service_id)
    if service is None or task.status.image_digests.keys() <= task.image_digests.keys():
        return
    pins = pins_after(service, task)
    if pins is not None:
        with tx.services.edit(service.id) as edited:
            edited.image_pins.CopyFrom(pins)
        for row in tx.view.revisions.by("service_id", service.id):
            if row.number == service.revision:
                with tx.revisions.edit(row.id) as revision:
                    revision.image_digests.update(pins.digests)
        service = edited
    if task.spec_version == service.spec_version:
        task.image_digests.update(digests_for(service))


def record_platforms(
    tx: Transaction, service: Service, looked_up: Mapping[str, Sequence[str]]
) -> None:
    """Store the platforms of the digests that a service runs or can be rolled back to.

    `service` must be an object that this transaction writes, and `looked_up` is by digest.
    """
    stored = {one.digest: list(one.platforms) for one in service.image_platforms}
    digests = {*digests_for(service).values(), *service.previous_image_digests.values()}
    if stored:
        for row in tx.view.revisions.by("service_id", service.id):
            digests.update(row.image_digests.values())
    service.ClearField("image_platforms")
    for digest in sorted(digests):
        if platforms := stored.get(digest) or looked_up.get(digest):
            service.image_platforms.add(digest=digest, platforms=platforms)
    if stored and service.spec.no_resolve_image:  # this alone replaces no task
        for task in tx.view.tasks.by("service_id", service.id):
            if task.image_platforms and task.status.state < TASK_STATE_ASSIGNED:
                with tx.tasks.edit(task.id) as pending:
                    pending.ClearField("image_platforms")


def digests_of_revision(
    view: View, service: Service, spec: ServiceSpec, number: int
) -> dict[str, str]:
    """Return the digests that `spec` ran in revision `number` of a service, or last before it.

    Older releases recorded digests only in the revision that started the tasks.
    """
    rows = [
        row
        for row in view.revisions.by("service_id", service.id)
        if row.number <= number and row.image_digests and row.spec.task == spec.task
    ]
    return dict(max(rows, key=lambda row: row.number).image_digests) if rows else {}
