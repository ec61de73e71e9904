"""Computes the status of a job's current run.

    not started ── may start ──> RUNNING ── every slot has completed ─────────────────> COMPLETE
                                   `── restarts exhausted, backoff limit or deadline ──> FAILED

The status is recorded in `Service.job`, so it survives the deletion of old tasks. FAILED is final:
only a new version of the service runs again. COMPLETE is also final, except that a global job
runs on nodes that join later.
"""

from collections.abc import Iterable

from swarmpy.core.findings.causes import cause_in, coded
from swarmpy.core.model import events
from swarmpy.core.model.events import RecordEvent
from swarmpy.core.model.service import (
    REPLICATED_JOB,
    is_current_version,
    is_job,
    is_job_finished,
    mode_of,
    recorded_job_status,
)
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import (
    has_completed,
    has_failed,
    is_terminated,
    is_unstarted_pod,
    should_run,
)
from swarmpy.pb.causes_pb2 import CAUSE_DEADLINE
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    JOB_STATE_RUNNING,
    JobStatus,
    Service,
    Task,
)

DEFAULT_BACKOFF_LIMIT = 6
"""Failed tasks allowed per run, unless the spec sets a backoff limit or `max_attempts`.

Source: Kubernetes, Job v1, spec.backoffLimit.
"""


def is_slot_complete(slot: Slot) -> bool:
    """Return whether one of the slot's tasks has completed."""
    return any(has_completed(task) for task in slot.tasks)


def compute_job_status(
    service: Service, slots: list[Slot], now_ms: int, *, may_start: bool
) -> JobStatus:
    """Return the current status of the run. `slots` must hold only this run's tasks."""
    previous = recorded_job_status(service)
    if previous.state == JOB_STATE_FAILED or not (previous.started_at_ms or may_start):
        return previous
    status = JobStatus()
    status.CopyFrom(previous)
    status.started_at_ms = previous.started_at_ms or now_ms
    status.state, status.message = JOB_STATE_RUNNING, ""
    if _is_complete(service, slots, previous):
        status.state = JOB_STATE_COMPLETE
        status.completions = service.spec.replicated_job.completions
    elif reason := _failure_reason(service, slots, status, now_ms):
        status.state, status.message, status.cause = JOB_STATE_FAILED, reason, cause_in(reason)
    has_finished = status.state != JOB_STATE_RUNNING
    status.ended_at_ms = (previous.ended_at_ms or now_ms) if has_finished else 0
    return status


def active_deadline_ms(service: Service, status: JobStatus) -> int | None:
    """Return the run's active deadline, or None if it has none or is not running."""
    limit_s = service.spec.job.active_deadline_s
    if not limit_s or status.state != JOB_STATE_RUNNING:
        return None
    return status.started_at_ms + int(limit_s * 1000)


def ttl_expiry_ms(service: Service) -> int | None:
    """Return when a finished job's TTL expires and its service is removed, or None for never."""
    if not is_job_finished(service) or not service.spec.job.HasField("ttl_after_finish_s"):
        return None
    return service.job.ended_at_ms + int(service.spec.job.ttl_after_finish_s * 1000)


def retry_blocked_reason(service: Service, tasks: Iterable[Task]) -> str:
    """Return why a job's tasks must not be retried. Return "" if they may, or it is not a job."""
    if not is_job(service):
        return ""
    if recorded_job_status(service).state == JOB_STATE_FAILED:
        return "the job has failed"
    return _backoff_limit_error(service, tasks)


def failures_to_retain(service: Service | None) -> int:
    """Return how many failed tasks must be retained to enforce a job's backoff limit."""
    if service is None or not is_job(service):
        return 0
    limit = _backoff_limit(service)
    return 0 if limit is None else limit + 1


def job_status_event(service: Service, status: JobStatus) -> RecordEvent | None:
    """Return the event for a transition to `status`, or None if it needs no event."""
    if status.state == JOB_STATE_COMPLETE:
        took = events.format_ms_as_seconds(status.ended_at_ms - status.started_at_ms)
        return events.service_event(service, "JobComplete", f"job completed after {took}")
    if status.state == JOB_STATE_FAILED:
        return events.service_event(service, "JobFailed", status.message, warning=True)
    return None


def _is_complete(service: Service, slots: list[Slot], previous: JobStatus) -> bool:
    done = sum(is_slot_complete(slot) for slot in slots)
    if mode_of(service) == REPLICATED_JOB:
        return max(done, previous.completions) >= service.spec.replicated_job.completions
    return bool(slots) and done == len(slots)


def _failure_reason(service: Service, slots: list[Slot], status: JobStatus, now_ms: int) -> str:
    deadline_ms = active_deadline_ms(service, status)
    if deadline_ms is not None and now_ms >= deadline_ms:
        limit_s = service.spec.job.active_deadline_s
        return coded(CAUSE_DEADLINE, f"job exceeded its deadline of {limit_s:g} s")
    too_many = _backoff_limit_error(service, (task for slot in slots for task in slot.tasks))
    if too_many:
        return too_many
    for slot in slots:
        if not is_slot_complete(slot) and (task := _abandoned_task(slot)):
            return (
                f"{events.task_name(task)} will not be retried: {events.termination_reason(task)}"
            )
    return ""


def _abandoned_task(slot: Slot) -> Task | None:
    """Return the terminated task that the restart policy will not replace, if any."""
    ended = (task for task in slot.holders if is_terminated(task) and not should_run(task))
    return next(ended, None)


def _backoff_limit_error(service: Service, tasks: Iterable[Task]) -> str:
    limit = _backoff_limit(service)
    if limit is None:
        return ""
    failed = [task for task in tasks if has_failed(task) and is_current_version(service, task)]
    failed = [task for task in failed if not is_unstarted_pod(task)]
    if limit:  # with 0, the job must not run twice
        failed = [task for task in failed if not task.status.host_shutdown]
    if len(failed) <= limit:
        return ""
    last = max(failed, key=lambda task: task.status.since_ms)
    return (
        f"backoff limit exceeded (failed tasks: {len(failed)}); "
        f"last: {events.termination_reason(last)}"
    )


def _backoff_limit(service: Service) -> int | None:
    if service.spec.job.HasField("backoff_limit"):
        return service.spec.job.backoff_limit
    return None if service.spec.task.restart.max_attempts else DEFAULT_BACKOFF_LIMIT
