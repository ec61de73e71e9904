"""Finishes an update (completed, paused or rolled back) and reports on a revision's health.

A failed update only rolls back to a revision that is known to be good.
"""

from collections.abc import Iterable, Sequence

from swarmpy.core.findings.causes import coded, set_message
from swarmpy.core.health.deployment import DEADLINE_REMEDY, describe_failed_check
from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, Decision, SetRollout
from swarmpy.core.model.pod import crash_loop_message
from swarmpy.core.model.service import (
    SETTLED_ROLLOUT_STATES,
    awaits_health,
    dependency_wait,
    phase,
    recorded_job_status,
)
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import (
    fails_check,
    has_completed,
    has_failed,
    is_ready,
    is_running,
    is_working,
    may_become_healthy,
    occupies_slot,
)
from swarmpy.core.orchestrator.task_factory import is_current
from swarmpy.core.update.progress import UpdateProgress, UpdateStage
from swarmpy.core.update.update import Update, deadline_ms, waits_for_pods
from swarmpy.pb.causes_pb2 import CAUSE_UNHEALTHY
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_FAILED,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    RolloutState,
    RolloutStatus,
    Service,
    Task,
    Verdict,
)
from swarmpy.pb.types_pb2 import FAILURE_ACTION_CONTINUE

_LATE = f"not ready within the progress deadline; {DEADLINE_REMEDY}"


def is_known_good(service: Service, tasks: Iterable[Task], verdict: Verdict) -> bool:
    """Return whether the current revision is known to be good. `tasks` are all the service's.

    Without a final verdict, the rollout state decides. Without a rollout, as for the first version,
    one working task is enough. A service without tasks counts as good, unless it is stopped or
    still waiting for a dependency.
    """
    if verdict.outcome == REVISION_OUTCOME_SUCCEEDED or service.proven_revision == service.revision:
        return True
    if service.rollout.state != ROLLOUT_STATE_NONE:
        return service.rollout.state in SETTLED_ROLLOUT_STATES
    holders = [task for task in tasks if occupies_slot(task)]
    if holders:
        return has_working_task(service, holders)
    is_untried = phase(service).is_stopped and verdict.outcome == REVISION_OUTCOME_IN_PROGRESS
    return not is_untried and dependency_wait(service) is None


def has_working_task(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether a task of the current version is ready or has completed.

    A first version that serves counts even if it is unhealthy, because there is no better one.
    """
    works = is_working if service.proven_version else is_ready
    return any(
        occupies_slot(task) and is_current(service, task) and (works(task) or has_completed(task))
        for task in tasks
    )


def is_known_bad(service: Service, tasks: Sequence[Task], verdict: Verdict) -> bool:
    """Return whether the current version must not be a rollback's target.

    Without a final verdict, that includes a version that has crashed and has no working task.
    """
    if verdict.crashes:
        return True
    if verdict.outcome == REVISION_OUTCOME_FAILED and not _works_anyway(service, tasks, verdict):
        return True
    if verdict.outcome == REVISION_OUTCOME_SUCCEEDED:
        return False
    if recorded_job_status(service).state == JOB_STATE_FAILED:
        return True
    if service.rollout.state == ROLLOUT_STATE_PAUSED:
        return bool(tasks)
    return not has_working_task(service, tasks) and any(
        task.spec_version == service.spec_version
        and (has_failed(task) or crash_loop_message(task.status.containers))
        for task in tasks
    )


def _works_anyway(service: Service, tasks: Sequence[Task], verdict: Verdict) -> bool:
    """Return whether a failed version works, and only lacks a node or may have a wrong check."""
    is_first_version = not service.proven_version
    may_have_wrong_check = is_first_version and any(x.health_rule.failed_digests for x in tasks)
    return (verdict.is_unplaceable or may_have_wrong_check) and has_working_task(service, tasks)


def version_after_rollback(spec_version: int) -> int:
    """Return the number under which the previous spec runs once this version is rolled back."""
    return spec_version + 1


def fail_update(
    update: Update, cause: str = "", *, must_roll_back: bool = False
) -> tuple[Action, ...]:
    """Roll back if that is the failure action and a good revision exists; otherwise pause.

    An update whose tasks may have changed data pauses first; see `postponed_rollback`.
    A rollback's target is itself the last good revision, so rollbacks cannot alternate.
    Without a `cause`, the message describes the failed tasks.
    """
    service, message = update.service, cause or _failure_message(update.progress)
    if waits_for_pods(service, update.config) and not must_roll_back:
        message += "; the update continues when the new pods become ready"
        return pause_update(update, message, stalled_at_ms=update.now_ms)
    is_tolerant = update.config.failure_action == FAILURE_ACTION_CONTINUE
    lacks_node = update.status.unplaceable and update.status.state == ROLLOUT_STATE_UPDATING
    if is_tolerant and lacks_node and not must_roll_back:
        message += "; the update continues when a node can run it"
        return pause_update(update, message, stalled_at_ms=update.now_ms)
    if not (must_roll_back or update.may_roll_back) or not _has_good_revision(service):
        return pause_update(update, message)
    return _roll_back(update, message)


def postponed_rollback(update: Update) -> tuple[Action, ...]:
    """Roll back an update that was paused until its data was known to be unchanged, if it is."""
    is_paused = update.status.state == ROLLOUT_STATE_PAUSED and not update.service.paused
    if is_paused and update.may_roll_back and _has_good_revision(update.service):
        return _roll_back(update, update.status.message)
    return ()


def _has_good_revision(service: Service) -> bool:
    return service.proven_revision not in {0, service.revision}


def _roll_back(update: Update, message: str) -> tuple[Action, ...]:
    service = update.service
    status = RolloutStatus(
        state=ROLLOUT_STATE_ROLLING_BACK,
        message=message,
        started_at_ms=update.now_ms,
        spec_version=version_after_rollback(service.spec_version),
        unplaceable=update.status.unplaceable,
        canary=update.status.canary if update.status.HasField("canary") else None,
    )
    event = events.service_event(service, "RollingBack", f"rolling back: {message}", warning=True)
    return (SetRollout(service.id, status, service.proven_revision), event)


def pause_update(update: Update, message: str, stalled_at_ms: int = 0) -> tuple[Action, ...]:
    """Pause the update until a user resumes or replaces it, or, if stalled, until it recovers."""
    status = _with_state(update, ROLLOUT_STATE_PAUSED, message)
    status.stalled_at_ms = stalled_at_ms
    event = events.service_event(
        update.service, "RolloutPaused", f"update paused: {message}", warning=True
    )
    return (SetRollout(update.service.id, status), event)


def review_stall(update: Update) -> Decision:
    """End a stall once another new pod is stable and none fails, or note the missed deadline."""
    status, service = update.status, update.service
    stable_ms = (entry.stable_at_ms for entry in update.progress.slots if entry.is_stable)
    progress_ms = max(status.started_at_ms, status.resumed_at_ms, *stable_ms)
    if progress_ms > status.stalled_at_ms and not update.has_failed:
        return Decision((end_stall(update),))
    due_ms = progress_ms + deadline_ms(update.config)
    if status.deadline_exceeded:
        return Decision()
    if update.now_ms < due_ms:
        return Decision(requeue_at_ms=due_ms)
    overdue = RolloutStatus(deadline_exceeded=True)
    overdue.MergeFrom(status)
    return Decision((SetRollout(service.id, overdue),))


def has_recovered(update: Update) -> bool:
    """Return whether the tasks for whose health an update was paused are all healthy now."""
    service, progress = update.service, update.progress
    if not awaits_health(service) or service.paused or not progress.at(UpdateStage.DONE):
        return False
    if progress.at(UpdateStage.FAILED) or progress.at(UpdateStage.IN_PROGRESS):
        return False
    tried = (task for slot in progress.at(UpdateStage.OUTDATED) for task in slot.tasks)
    has_fallen_back = any(task.spec_version == service.spec_version for task in tried)
    return not has_fallen_back


def end_stall(update: Update) -> Action:
    return SetRollout(update.service.id, _with_state(update, ROLLOUT_STATE_UPDATING, ""))


def complete_update(update: Update) -> tuple[Action, ...]:
    """Mark the update or rollback as finished, and report any tolerated failures."""
    failed = len(update.progress.at(UpdateStage.FAILED))
    if update.status.state == ROLLOUT_STATE_ROLLING_BACK:
        status = _with_state(update, ROLLOUT_STATE_ROLLED_BACK, update.status.message)
        reason, message = "RolledBack", f"rollback completed: {status.message}"
    else:
        status = _with_state(
            update, ROLLOUT_STATE_COMPLETED, _failure_message(update.progress) if failed else ""
        )
        reason, message = "RolloutCompleted", f"update completed; {status.message}".rstrip("; ")
    status.completed_at_ms = update.now_ms
    event = events.service_event(update.service, reason, message, warning=bool(failed))
    return (SetRollout(update.service.id, status), event)


def _with_state(update: Update, state: RolloutState.ValueType, message: str) -> RolloutStatus:
    status = RolloutStatus()
    status.CopyFrom(update.status)
    status.state = state
    if message != status.message:
        set_message(status, message)
    status.stalled_at_ms, status.deadline_exceeded = 0, False
    status.ClearField("image_pull")
    return status


def _failure_message(progress: UpdateProgress) -> str:
    failed = progress.at(UpdateStage.FAILED)
    if _are_still_starting(failed):
        task = failed[-1].holders[-1]
        reason = describe_failed_check(task.status) or _LATE
        count = f"{len(failed)} of {len(progress.slots)} tasks did not become healthy"
        return coded(CAUSE_UNHEALTHY, f"{count}; {events.task_name(task)}: {reason}")
    ended = [
        task for slot in failed for task in slot.tasks if has_failed(task) or has_completed(task)
    ]
    last = (
        f"; {events.task_name(ended[-1])}: {events.termination_reason(ended[-1])}" if ended else ""
    )
    pods = [task for slot in failed for task in slot.holders[-1:] if task.status.containers]
    restarts = sum(one.restarts for task in pods for one in task.status.containers)
    if not (ended or pods):
        last = f"; {events.task_name(failed[-1].holders[-1])}: {_LATE}"
    is_unready = pods and all(map(is_running, pods)) and not (ended or restarts)
    outcome = "did not become ready" if is_unready else "failed to start or stay running"
    return f"{len(failed)} of {len(progress.slots)} tasks {outcome}{last}"


def _are_still_starting(failed: Sequence[Slot]) -> bool:
    """Return whether these slots have failed only by their health checks or the deadline."""
    for slot in failed:
        task = slot.holders[-1]
        has_crashed = task.previous.failures or crash_loop_message(task.status.containers)
        if not may_become_healthy(task) or (has_crashed and not fails_check(task)):
            return False
    return bool(failed)
