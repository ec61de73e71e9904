"""Finishes an update (completed, paused or rolled back) and reports on a revision's health.

A failed update only rolls back to a revision that is known to be good.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, SetRollout
from swarmpy.core.model.pod import crash_loop
from swarmpy.core.model.service import recorded
from swarmpy.core.model.task import has_completed, has_failed, is_ready, keeps_slot
from swarmpy.core.orchestrator.task_factory import is_current
from swarmpy.core.update.progress import Progress, Stage
from swarmpy.core.update.update import SETTLED, Update
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_FAILED,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    RolloutState,
    RolloutStatus,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import FAILURE_ACTION_ROLLBACK


def why_halted(service: Service) -> str:
    """Return why the service's updates are paused, or "" if they are not."""
    if service.paused:
        return "paused by a user"
    return service.rollout.message if service.rollout.state == ROLLOUT_STATE_PAUSED else ""


def has_come_up(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether the current revision is known to be good. `tasks` are all the service's.

    The rollout state decides. Without a rollout, as for the first version, one working task is
    enough.
    A service without tasks counts as good, because nothing can have failed.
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


def fail(update: Update) -> tuple[Action, ...]:
    """Roll back if that is the failure action and a good revision exists; otherwise pause.

    A rollback's target is itself the last good revision, so rollbacks cannot alternate.
    """
    service, why = update.service, _why(update.progress)
    asked = update.config.failure_action == FAILURE_ACTION_ROLLBACK
    if not asked or service.proven_revision in {0, service.revision}:
        status = _changed(update, ROLLOUT_STATE_PAUSED, why)
        told = events.of_service(service, "RolloutPaused", f"update paused: {why}", warning=True)
        return (SetRollout(service.id, status), told)
    status = RolloutStatus(
        state=ROLLOUT_STATE_ROLLING_BACK,
        message=why,
        started_at_ms=update.now_ms,
        spec_version=service.spec_version + 1,
    )
    told = events.of_service(service, "RollingBack", f"rolling back: {why}", warning=True)
    return (SetRollout(service.id, status, service.proven_revision), told)


def complete(update: Update) -> tuple[Action, ...]:
    """Mark the update or rollback as finished, and report any tolerated failures."""
    failed = len(update.progress.at(Stage.FAILED))
    if update.status.state == ROLLOUT_STATE_ROLLING_BACK:
        status = _changed(update, ROLLOUT_STATE_ROLLED_BACK, update.status.message)
        reason, message = "RolledBack", f"rollback completed: {status.message}"
    else:
        status = _changed(update, ROLLOUT_STATE_COMPLETED, _why(update.progress) if failed else "")
        reason, message = "RolloutCompleted", f"update completed; {status.message}".rstrip("; ")
    status.completed_at_ms = update.now_ms
    told = events.of_service(update.service, reason, message, warning=bool(failed))
    return (SetRollout(update.service.id, status), told)


def _changed(update: Update, state: RolloutState.ValueType, message: str) -> RolloutStatus:
    status = RolloutStatus()
    status.CopyFrom(update.status)
    status.state = state
    status.message = message
    return status


def _why(progress: Progress) -> str:
    failed = progress.at(Stage.FAILED)
    ended = [task for slot in failed for task in slot.tasks if has_failed(task)]
    last = f"; {events.task_name(ended[-1])}: {events.why_ended(ended[-1])}" if ended else ""
    return f"{len(failed)} of {len(progress.slots)} tasks failed to start or stay running{last}"
