"""Decides whether a failed update may start the previous version again, and tells the user if not.

core/orchestrator/replacement.py starts it.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from swarmpy.core.model.service import GLOBAL, REPLICATED, STATEFUL, rules_of
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import may_have_started
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Service, Task
from swarmpy.pb.specs_pb2 import ServiceSpec, TaskSpec
from swarmpy.pb.types_pb2 import FAILURE_ACTION_ROLLBACK


def written_data(service: Service, tasks: Collection[Task]) -> str:
    """Name a volume or host path that a version after the proven one may have changed, or ""."""
    started = last_started(service, tasks)
    if started is None:
        return ""
    kept = (task.spec for task in tasks if task.spec_version >= service.proven_version)
    if name := next(filter(None, map(_first_written, (started.spec, *kept))), ""):
        return name
    return "an anonymous volume" if any(task.status.has_anonymous_volumes for task in tasks) else ""


def last_started(service: Service, tasks: Iterable[Task]) -> Task | None:
    """Return the newest task of a version after the proven one whose container has run."""
    unproven = (task for task in tasks if task.spec_version > service.proven_version)
    started = filter(may_have_started, unproven)
    return max(started, key=oldest_first, default=None)


def _first_written(spec: TaskSpec) -> str:
    from swarmpy.core.storage.model import data_of  # noqa: PLC0415  slow to import

    mounts = (data.mount for data in data_of(spec) if data.is_written)
    return next((mount.source or mount.target for mount in mounts), "")


def stays_down(spec: ServiceSpec) -> bool:
    """Return whether a failed update of a service would wait for a person, because of its data."""
    return (
        spec.WhichOneof("mode") in {REPLICATED, GLOBAL, STATEFUL}
        and spec.update.failure_action != FAILURE_ACTION_ROLLBACK
        and rules_of(spec).reverts_failures
        and bool(_first_written(spec.task))
    )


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
