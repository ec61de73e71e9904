"""Decides whether a failed update may start the previous version again, and tells the user if not.

core/orchestrator/replacement.py starts it.
"""

from __future__ import annotations

from collections.abc import Collection

from swarmpy.core.model.task import occupies_slot
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.storage.writers import writable_mounts
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Service, Task


def written_data(service: Service, tasks: Collection[Task]) -> str:
    """Name a volume or host path that the new version may have converted, or return ""."""
    kept = (
        task.spec
        for task in tasks
        if occupies_slot(task) or task.spec_version == service.proven_version
    )
    for spec in (service.spec.task, *kept):
        for mount in writable_mounts(spec):
            return mount.source or mount.target
    return "an anonymous volume" if any(task.status.has_anonymous_volumes for task in tasks) else ""


def pause_message(replicas: Replicas) -> str:
    """Return the rollout's message. If a paused update leaves the service down, also say why."""
    service = replicas.service
    message = service.rollout.message
    is_down = service.rollout.state == ROLLOUT_STATE_PAUSED and not replicas.ready
    if is_down and (data := written_data(service, replicas.all_tasks)):
        return (
            f"{message}; no task is ready, and the previous version is not started again because "
            f"the new one may have changed the data in {data}"
        )
    return message
