"""Says whether what a service is now has come up: an update that fails returns to nothing else."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from swarmpy.core.model.pod import crash_loop
from swarmpy.core.model.present_run import recorded
from swarmpy.core.model.task import has_completed, has_failed, is_ready, keeps_slot
from swarmpy.core.orchestrator.task_factory import is_current
from swarmpy.core.update.update import SETTLED
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_FAILED,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    Service,
    Task,
)


def has_come_up(service: Service, tasks: Iterable[Task]) -> bool:
    """Say whether the present revision has; `tasks` are all those of the service.

    Its rollout tells. Where it needed none, as the first version does, one good task is enough;
    and a service without tasks has nothing that could have failed.
    """
    if service.proven_revision == service.revision:
        return True
    if service.rollout.state != ROLLOUT_STATE_NONE:
        return service.rollout.state in SETTLED
    holders = [task for task in tasks if keeps_slot(task)]
    return not holders or has_working_task(service, holders)


def has_working_task(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether a task of the current version is ready or has completed."""
    return any(
        keeps_slot(task) and is_current(service, task) and (is_ready(task) or has_completed(task))
        for task in tasks
    )


def has_failed_to_come_up(service: Service, tasks: Sequence[Task]) -> bool:
    """Return whether the current version is known to be bad, and not only unproven.

    That includes a first version that crashes, and an update that completed only because its
    failure action is `continue`.
    """
    rollout = service.rollout
    if recorded(service).state == JOB_STATE_FAILED:
        return True
    if rollout.state == ROLLOUT_STATE_PAUSED:
        return bool(tasks)
    completed_cleanly = rollout.state == ROLLOUT_STATE_COMPLETED and not rollout.message
    if completed_cleanly or rollout.state == ROLLOUT_STATE_ROLLED_BACK:
        return False
    return not has_working_task(service, tasks) and any(
        task.spec_version == service.spec_version
        and (has_failed(task) or crash_loop(task.status.containers))
        for task in tasks
    )
