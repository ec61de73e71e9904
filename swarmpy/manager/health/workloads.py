"""Evaluates services, jobs and cron jobs: their replica counts, last results and problems."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Final, NamedTuple

from swarmpy.core.container.messages import describe_exit_code
from swarmpy.core.model.events import node_name, task_name, termination_reason
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import CRASH_LOOP_THRESHOLD, crash_loop_message
from swarmpy.core.model.service import (
    GLOBAL,
    is_job,
    is_job_finished,
    may_complete,
    mode_of,
    recorded_job_status,
)
from swarmpy.core.model.task import (
    has_completed,
    has_node,
    is_running,
    is_terminated,
    is_up,
    occupies_slot,
    readiness_since_ms,
    should_run,
)
from swarmpy.core.orchestrator.depends_on import unmet_dependencies
from swarmpy.core.orchestrator.restart import BACKOFF_RESET_MS
from swarmpy.manager.api.service_changes import MANUAL_ROLLBACK
from swarmpy.manager.api.services import tally_of
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING, Severity
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    CronJob,
    Service,
    Task,
)
from swarmpy.store.view import View

ROLLBACK_STATES: Final = frozenset({ROLLOUT_STATE_ROLLING_BACK, ROLLOUT_STATE_ROLLED_BACK})
STARTUP_GRACE_MS: Final = 120_000
"""A task that has not failed is reported only after it has been starting for this long."""


class Finding(NamedTuple):
    """A problem, without the object that has it."""

    severity: Severity.ValueType
    reason: str
    cause: str
    remedy: str


@dataclass(frozen=True, slots=True)
class ServiceState:
    service: Service
    tasks: Sequence[Task]
    """The tasks that occupy a slot, except those that have completed and may stay so."""
    desired: int
    ready: int
    pending: Sequence[Task]
    """The tasks that cannot be scheduled."""


def service_states(view: View) -> Iterator[ServiceState]:
    """Yield the state of each service that is not being removed."""
    for service in view.services:
        if service.removing:
            continue
        holders = list(filter(occupies_slot, view.tasks.by("service_id", service.id)))
        tasks = [
            task for task in holders if not (has_completed(task) and may_complete(service, task))
        ]
        tally = tally_of(view, service)
        if mode_of(service) == GLOBAL:
            desired = len({task.node_id for task in tasks})
        else:
            desired = max(0, tally.wanted - (len(holders) - len(tasks)))
        pending = [task for task in tasks if task.pending_reason and not has_node(task)]
        yield ServiceState(service, tasks, desired, tally.running, pending)


def service_findings(view: View, state: ServiceState, now_ms: int) -> Iterator[Finding]:
    """Yield the problems of a service or job. A cron job's failed run is the cron job's problem."""
    service, name = state.service, state.service.spec.name
    is_outage = not is_job(service) and state.desired and not state.ready
    severity = SEVERITY_CRITICAL if is_outage else SEVERITY_WARNING
    if error := service.allocation_error or service.virtual_address_error:
        remedy = f"free the port or address, or change the service: swarmpy why {name}"
        yield Finding(severity, "AllocationFailed", error, remedy)
    if state.pending:
        count = "1 task is" if len(state.pending) == 1 else f"{len(state.pending)} tasks are"
        cause = f"{count} pending: {state.pending[0].pending_reason}"
        yield Finding(severity, "TasksPending", cause, f"swarmpy why {name}")
    if is_job(service):
        if recorded_job_status(service).state == JOB_STATE_FAILED and not service.cron_job_id:
            remedy = f"swarmpy service logs {name}; then update or remove the job"
            yield Finding(severity, "JobFailed", service.job.message, remedy)
        return
    counts = f"{state.ready} of {state.desired} replicas are ready"
    if failure := next(filter(None, (_failure(task, now_ms) for task in state.tasks)), ""):
        remedy = f"swarmpy service ps {name}, and swarmpy service logs {name}"
        yield Finding(severity, "TasksFailing", f"{counts}; {failure}", remedy)
    elif (
        state.ready + len(state.pending) < state.desired
        and not service.allocation_error
        and (delay := _delay(view, state, now_ms))
    ):
        yield Finding(severity, "TasksNotReady", f"{counts}; {delay}", f"swarmpy service ps {name}")
    yield from _rollout_findings(service)


def _failure(task: Task, now_ms: int) -> str:
    """Describe how a task's slot is failing. Return "" if it is not."""
    if is_terminated(task):
        is_final = not should_run(task)
        if is_final or not task.status.started_at_ms:
            outcome = "is not restarted" if is_final else "failed to start"
            return f"{task_name(task)} {outcome}: {termination_reason(task)}"
    if message := crash_loop_message(task.status.containers):
        return f"{task_name(task)}: {message}"
    previous = task.previous
    if not previous.task_id:
        return ""
    if not previous.started_at_ms and not is_running(task) and previous.error:
        return f"{task_name(task)} failed to start: {previous.error}"
    # A task in a crash loop is running for part of the time, so its state alone is misleading.
    is_stable = is_running(task) and now_ms - task.status.started_at_ms >= BACKOFF_RESET_MS
    was_stable = previous.ended_at_ms - previous.started_at_ms >= BACKOFF_RESET_MS
    if previous.restarts < CRASH_LOOP_THRESHOLD or is_stable or was_stable:
        return ""
    reason = previous.error or describe_exit_code(previous.exit_code)
    return f"{task_name(task)} was restarted {previous.restarts} times: {reason}"


def _delay(view: View, state: ServiceState, now_ms: int) -> str:
    """Describe why replicas are missing. Return "" if they may just be starting."""
    service, overdue_ms = state.service, now_ms - STARTUP_GRACE_MS
    for task in state.tasks:
        node = view.nodes.find(task.node_id)
        if is_up(task, node) or (task.pending_reason and not has_node(task)):
            continue
        if is_down(node):
            return f"the node {node_name(node, task.node_id)} is down"
        was_ready = is_running(task) and task.status.readiness_since_ms > task.status.since_ms
        if was_ready or readiness_since_ms(task) <= overdue_ms:
            detail = task.status.error or task.status.message
            return f"{task_name(task)} is not ready" + (f": {detail}" if detail else "")
    if len(state.tasks) >= state.desired or service.updated_at_ms > overdue_ms:
        return ""
    unmet = unmet_dependencies(
        service,
        lambda name: next(iter(view.services.by("name", name)), None),
        lambda other: view.tasks.by("service_id", other.id),
        view.nodes.find,
    )
    return f"waiting for {', '.join(item.service for item in unmet)}" if unmet else ""


def _rollout_findings(service: Service) -> Iterator[Finding]:
    rollout, name = service.rollout, service.spec.name
    if rollout.state == ROLLOUT_STATE_PAUSED:
        remedy = f"deploy a corrected version, or: swarmpy service rollback {name}"
        yield Finding(SEVERITY_WARNING, "RolloutPaused", rollout.message, remedy)
    elif rollout.state in ROLLBACK_STATES and rollout.message != MANUAL_ROLLBACK:
        remedy = f"find the failure with swarmpy events {name}, and deploy a corrected version"
        yield Finding(SEVERITY_WARNING, "RolledBack", rollout.message, remedy)


class CronResults(NamedTuple):
    """What a cron job's retained runs show."""

    active: int
    last_success: Service | None
    failed: Service | None
    """The latest finished run, if it failed."""


def cron_results(view: View, cron_job: CronJob) -> CronResults:
    runs = sorted(
        (run for run in view.services.by("cron_job_id", cron_job.id) if not run.removing),
        key=lambda run: run.created_at_ms,
    )
    finished = list(filter(is_job_finished, runs))
    successes = [run for run in finished if run.job.state == JOB_STATE_COMPLETE]
    failed = finished[-1] if finished and finished[-1].job.state == JOB_STATE_FAILED else None
    # With a history limit of 0 for successful runs, only the schedule shows that one followed.
    newest_ms = max((run.scheduled_at_ms or run.created_at_ms for run in runs), default=0)
    if newest_ms < cron_job.last_scheduled_at_ms:
        failed = None
    return CronResults(len(runs) - len(finished), successes[-1] if successes else None, failed)


def cron_job_findings(view: View, cron_job: CronJob) -> Iterator[Finding]:
    if not cron_job.removing and (run := cron_results(view, cron_job).failed) is not None:
        yield Finding(
            SEVERITY_WARNING,
            "CronJobFailed",
            f"the run {run.spec.name} failed: {run.job.message}",
            f"swarmpy service logs {run.spec.name}; then: swarmpy cronjob run {cron_job.spec.name}",
        )
