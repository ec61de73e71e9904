"""Computes the status of a job's current run.

    not started ── may start ──> RUNNING ── every slot has completed ─────────────────> COMPLETE
                                   `── restarts exhausted, backoff limit or deadline ──> FAILED

The status is recorded in `Service.job`, so it survives the deletion of old tasks. FAILED is final:
only a new version of the service runs again. COMPLETE is also final, except that a global job
runs on nodes that join later.
"""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.model import events
from swarmpy.core.model.events import Tell
from swarmpy.core.model.service import (
    REPLICATED_JOB,
    is_job,
    is_of_this_version,
    is_over,
    mode_of,
    recorded,
)
from swarmpy.core.model.slots import Slot
from swarmpy.core.model.task import has_completed, has_failed, is_ended, wants_to_run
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


def is_done(slot: Slot) -> bool:
    """Return whether one of the slot's tasks has completed."""
    return any(has_completed(task) for task in slot.tasks)


def standing(service: Service, slots: list[Slot], now_ms: int, *, may_begin: bool) -> JobStatus:
    """Return the current status of the run. `slots` must hold only this run's tasks."""
    before = recorded(service)
    if before.state == JOB_STATE_FAILED or not (before.started_at_ms or may_begin):
        return before
    status = JobStatus()
    status.CopyFrom(before)
    status.started_at_ms = before.started_at_ms or now_ms
    status.state, status.message = JOB_STATE_RUNNING, ""
    if _is_complete(service, slots, before):
        status.state = JOB_STATE_COMPLETE
        status.completions = service.spec.replicated_job.completions
    elif reason := _failure(service, slots, status, now_ms):
        status.state, status.message = JOB_STATE_FAILED, reason
    is_over_now = status.state != JOB_STATE_RUNNING
    status.ended_at_ms = (before.ended_at_ms or now_ms) if is_over_now else 0
    return status


def ends_at_ms(service: Service, status: JobStatus) -> int | None:
    """Return the run's active deadline, or None if it has none or is not running."""
    limit_s = service.spec.job.active_deadline_s
    if not limit_s or status.state != JOB_STATE_RUNNING:
        return None
    return status.started_at_ms + int(limit_s * 1000)


def forgotten_at_ms(service: Service) -> int | None:
    """Return when a finished job's TTL expires and its service is removed, or None for never."""
    if not is_over(service) or not service.spec.job.HasField("ttl_after_finish_s"):
        return None
    return service.job.ended_at_ms + int(service.spec.job.ttl_after_finish_s * 1000)


def no_more_tries(service: Service, tasks: Iterable[Task]) -> str:
    """Return why a job's tasks must not be retried. Return "" if they may, or it is not a job."""
    if not is_job(service):
        return ""
    if recorded(service).state == JOB_STATE_FAILED:
        return "the job has failed"
    return _too_many_failures(service, tasks)


def failures_counted(service: Service | None) -> int:
    """Return how many failed tasks must be retained to enforce a job's backoff limit."""
    if service is None or not is_job(service):
        return 0
    limit = _backoff_limit(service)
    return 0 if limit is None else limit + 1


def told(service: Service, status: JobStatus) -> Tell | None:
    """Return the event for a transition to `status`, or None if it needs no event."""
    if status.state == JOB_STATE_COMPLETE:
        took = events.seconds(status.ended_at_ms - status.started_at_ms)
        return events.of_service(service, "JobComplete", f"job completed after {took}")
    if status.state == JOB_STATE_FAILED:
        return events.of_service(service, "JobFailed", status.message, warning=True)
    return None


def _is_complete(service: Service, slots: list[Slot], before: JobStatus) -> bool:
    done = sum(is_done(slot) for slot in slots)
    if mode_of(service) == REPLICATED_JOB:
        return max(done, before.completions) >= service.spec.replicated_job.completions
    return bool(slots) and done == len(slots)


def _failure(service: Service, slots: list[Slot], status: JobStatus, now_ms: int) -> str:
    ends_ms = ends_at_ms(service, status)
    if ends_ms is not None and now_ms >= ends_ms:
        return f"job exceeded its deadline of {service.spec.job.active_deadline_s:g} s"
    too_many = _too_many_failures(service, (task for slot in slots for task in slot.tasks))
    if too_many:
        return too_many
    for slot in slots:
        if not is_done(slot) and (task := _given_up(slot)):
            return f"{events.task_name(task)} will not be retried: {events.why_ended(task)}"
    return ""


def _given_up(slot: Slot) -> Task | None:
    """Return the terminated task that the restart policy will not replace, if any."""
    ended = (task for task in slot.holders if is_ended(task) and not wants_to_run(task))
    return next(ended, None)


def _too_many_failures(service: Service, tasks: Iterable[Task]) -> str:
    limit = _backoff_limit(service)
    if limit is None:
        return ""
    failed = [task for task in tasks if has_failed(task) and is_of_this_version(service, task)]
    if len(failed) <= limit:
        return ""
    last = max(failed, key=lambda task: task.status.since_ms)
    return f"backoff limit exceeded (failed tasks: {len(failed)}); last: {events.why_ended(last)}"


def _backoff_limit(service: Service) -> int | None:
    if service.spec.job.HasField("backoff_limit"):
        return service.spec.job.backoff_limit
    return None if service.spec.task.restart.max_attempts else DEFAULT_BACKOFF_LIMIT
