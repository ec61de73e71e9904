"""Remembers which images a removed service last ran on its data, which outlives it."""

from collections.abc import Iterable

from swarmpy.core.model.task import may_have_started
from swarmpy.pb.objects_pb2 import LastImages, Task, Volume
from swarmpy.store.transaction import Transaction


def record_last_images(tx: Transaction, task: Task) -> None:
    """Store a task's digests in its volumes before it is deleted. Tasks may come in any order."""
    if not task.volumes or task.workload or task.HasField("one_off") or not may_have_started(task):
        return
    service = tx.view.services.find(task.service_id)
    is_removed = service is None or service.removing
    own = LastImages(created_at_ms=task.created_at_ms, digests=task.image_digests)
    for row in filter(None, map(tx.volumes.find, task.volumes.values())):
        stored = row.last_images.get(task.service_name)
        if stored is None:
            should_store = is_removed
        else:
            is_newer = stored.created_at_ms < own.created_at_ms
            should_store = is_newer and (is_removed or stored.digests != own.digests)
        if should_store:
            with tx.volumes.edit(row.id) as volume:
                volume.last_images[task.service_name].CopyFrom(own)


def last_digests(service: str, volumes: Iterable[Volume]) -> dict[str, str]:
    """Return the digests that a removed service last ran on any of these volumes."""
    found = (row.last_images[service] for row in volumes if service in row.last_images)
    return dict(max(found, key=lambda one: one.created_at_ms, default=LastImages()).digests)
