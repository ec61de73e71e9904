"""The status of a service or job: its replica counts, its problems, and one state that sums it up.

A service that lacks a replica is never healthy. It has a problem as soon as it is known that the
replica will not become ready by itself, and otherwise after `STARTUP_GRACE_MS`.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final, NamedTuple

from swarmpy.core.container.messages import describe_exit_code
from swarmpy.core.findings.causes import warning_cause
from swarmpy.core.model.events import node_name, task_name, termination_reason
from swarmpy.core.model.node import has_engine_error
from swarmpy.core.model.pod import CRASH_LOOP_THRESHOLD, crash_loop_message
from swarmpy.core.model.service import (
    dependency_wait,
    has_unfinished_update,
    is_bare,
    is_job,
    is_one_off,
    phase,
    recorded_job_status,
    reports_rollback,
    runs_to_completion,
)
from swarmpy.core.model.task import (
    awaits_handover,
    is_live,
    is_running,
    is_terminated,
    readiness_since_ms,
    resuming_since_ms,
    should_run,
)
from swarmpy.core.orchestrator.depends_on import unmet_dependencies
from swarmpy.core.orchestrator.restart import BACKOFF_RESET_MS
from swarmpy.core.release.fallback import aftermath, blocking_changes, pause_message
from swarmpy.core.status.crashes import crash_problems, has_crashed
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.replicas import Replicas, ReplicaState
from swarmpy.core.status.restore_point import with_way_back
from swarmpy.core.status.retirement import WAITS, removal_problems
from swarmpy.core.status.unhealthy import unhealthy_problems
from swarmpy.core.status.update_phase import describe_phase
from swarmpy.core.storage.written_sources import source_remedy
from swarmpy.pb.causes_pb2 import CAUSE_NOT_LISTENING, CAUSE_NOT_PUBLISHED
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING, Severity
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    REVISION_OUTCOME_FAILED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    Service,
    Task,
    Verdict,
)
from swarmpy.pb.specs_pb2 import CONTAINER_RESTART_NEVER
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE

STARTUP_GRACE_MS: Final = 120_000
"""A task that has not failed is reported only after it has been starting for this long."""
OUTAGE_GRACE_MS: Final = 40_000
"""The same if requests fail meanwhile."""
NO_ELIGIBLE_NODE: Final = "no ready, active node satisfies its constraints and tolerations"


class ServiceState(StrEnum):
    """The first of these that applies is the state of a service."""

    REMOVING = "removing"
    STOPPED = "stopped"
    FAILED = "failed"
    COMPLETE = "complete"
    BLOCKED = "blocked"
    FAILING = "failing"
    PENDING = "pending"
    UNHEALTHY = "unhealthy"
    NOT_READY = "not ready"
    UPDATE_PAUSED = "update paused"
    ROLLING_BACK = "rolling back"
    ROLLED_BACK = "rolled back"
    UPDATES_PAUSED = "updates paused"
    UPDATING = "updating"
    WAITING = "waiting"
    RUNNING = "running"
    STARTING = "starting"
    NO_REPLICAS = "no replicas"
    HEALTHY = "healthy"


class ServiceLookup(NamedTuple):
    """Finds a service's verdict, and the services that it depends on."""

    find: Callable[[str], Service | None]
    """Returns the service with a name."""
    replicas_of: Callable[[Service], Replicas]
    verdict_of: Callable[[Service], Verdict]


@dataclass(frozen=True, slots=True)
class ServiceStatus:
    replicas: Replicas
    problems: Sequence[Problem]
    state: ServiceState
    reason: str
    """Explains the state. It may be empty."""

    @property
    def service(self) -> Service:
        return self.replicas.service

    @property
    def needs_tasks(self) -> bool:
        """Whether any of its tasks should be running."""
        return bool(self.replicas.desired) and self.state is not ServiceState.FAILED

    @property
    def is_healthy(self) -> bool:
        """Whether it has no problem and, unless it is a job, all the replicas it should have."""
        ready, desired = self.replicas.ready, self.replicas.desired
        return not self.problems and (ready >= desired or is_job(self.service))


def service_status(service: Service, lookup: ServiceLookup, now_ms: int) -> ServiceStatus:
    """Return the status of a service or job."""
    replicas = lookup.replicas_of(service)
    if service.removing:
        return ServiceStatus(replicas, (), ServiceState.REMOVING, "")
    if phase(service).is_stopped:
        return ServiceStatus(replicas, (), ServiceState.STOPPED, "")
    if phase(service).is_retiring:
        own = () if phase(service).is_displaced else _problems(replicas, now_ms)
        found = [*own, *removal_problems(replicas)]
        return ServiceStatus(replicas, found, ServiceState.REMOVING, WAITS)
    awaited = _awaited(replicas, lookup)
    delay = _dependency_delay(replicas, awaited, lookup, now_ms)
    problems = _problems(replicas, now_ms, "" if replicas.all_tasks else delay)
    name = service.spec.name
    if all(problem.reason == "TasksPending" for problem in problems) and _has_failed_by_crashes(
        replicas, verdict := lookup.verdict_of(service)
    ):
        remedy = f"swarmpy service logs {name}; then deploy a corrected version, or roll back"
        problems.append(Problem(SEVERITY_WARNING, "TasksFailing", verdict.message, remedy))
    if not any(problem.reason.startswith("Tasks") for problem in problems):
        problems += crash_problems(replicas, now_ms)
    if delay and replicas.all_tasks:
        remedy = f"correct the dependency and deploy again, or: {replicas.rollback_command}"
        problems.append(Problem(SEVERITY_WARNING, "UpdateBlocked", delay, remedy))
    return ServiceStatus(replicas, problems, *_state(replicas, problems, awaited))


def _has_failed_by_crashes(replicas: Replicas, verdict: Verdict) -> bool:
    """A version that has made way for its predecessor is pending, which would hide its crashes."""
    if replicas.pending and verdict.outcome == REVISION_OUTCOME_FAILED:
        crashes = (task for replica in replicas.slots for task in replica.crashes())
        return not verdict.is_unplaceable and any(map(has_crashed, crashes))
    return verdict.has_crash_loop


def _state(
    replicas: Replicas, problems: Sequence[Problem], awaited: Sequence[str]
) -> tuple[ServiceState, str]:
    service, rollout = replicas.service, replicas.service.rollout.state
    job, causes = recorded_job_status(service), {item.reason: item.cause for item in problems}
    has_completed = not is_job(service) and 0 < replicas.size <= replicas.completed
    candidates = (
        (job.state == JOB_STATE_FAILED, ServiceState.FAILED, job.message),
        (
            not (causes or awaited) and (job.state == JOB_STATE_COMPLETE or has_completed),
            ServiceState.COMPLETE,
            "",
        ),
        *((reason in causes, state, causes.get(reason, "")) for reason, state in _STATE_OF.items()),
        (rollout == ROLLOUT_STATE_ROLLING_BACK, ServiceState.ROLLING_BACK, ""),
        ("RolledBack" in causes, ServiceState.ROLLED_BACK, service.rollout.message),
        (service.paused, ServiceState.UPDATES_PAUSED, describe_phase(replicas)),
        (rollout == ROLLOUT_STATE_UPDATING, ServiceState.UPDATING, describe_phase(replicas)),
        (awaited, ServiceState.WAITING, f"waiting for {', '.join(awaited)}"),
        (is_job(service) or runs_to_completion(service), ServiceState.RUNNING, ""),
        (replicas.ready < replicas.desired, ServiceState.STARTING, ""),
        (not replicas.size, ServiceState.NO_REPLICAS, ""),
    )
    found = ((state, reason) for applies, state, reason in candidates if applies)
    return next(found, (ServiceState.HEALTHY, ""))


_STATE_OF: Final = {
    "AllocationFailed": ServiceState.BLOCKED,
    "VolumeMoveFailed": ServiceState.BLOCKED,
    "TasksFailing": ServiceState.FAILING,
    "TasksPending": ServiceState.PENDING,
    "Unhealthy": ServiceState.UNHEALTHY,
    "TasksNotReady": ServiceState.NOT_READY,
    "PortNotListening": ServiceState.NOT_READY,
    "RolloutPaused": ServiceState.UPDATE_PAUSED,
    "UpdateBlocked": ServiceState.BLOCKED,
}


def _problems(replicas: Replicas, now_ms: int, dependency_delay: str = "") -> list[Problem]:
    """Return the problems of a service or job. A cron job's failed run is the cron job's."""
    service, name = replicas.service, replicas.service.spec.name
    if is_one_off(service):  # its client is told of a failure
        return []
    runs_once = is_bare(service) and service.spec.task.container_restart == CONTAINER_RESTART_NEVER
    is_finite = runs_once or is_job(service) or runs_to_completion(service)
    is_outage = not is_finite and replicas.desired and not replicas.ready
    severity = SEVERITY_CRITICAL if is_outage else SEVERITY_WARNING
    problems = []
    if error := service.allocation_error or service.virtual_address_error:
        remedy = f"free the port or address, or change the service: swarmpy why {name}"
        problems.append(Problem(severity, "AllocationFailed", error, remedy))
    if service.volume_error:
        remedy = "its tasks stay on that node until the volume has moved: swarmpy volume ls"
        problems.append(Problem(severity, "VolumeMoveFailed", service.volume_error, remedy))
    if cause := _pending_cause(replicas, now_ms):
        problems.append(Problem(severity, "TasksPending", cause, f"swarmpy why {name}"))
    missing = list(_missing_disks(replicas, severity))[:1]
    if missing or service.cron_job_id:
        return [*problems, *missing]
    counts = f"{replicas.ready} of {replicas.desired} replicas are ready"
    if is_job(service) or runs_to_completion(service):
        counts = f"{replicas.completed} of {replicas.size} tasks have completed"
    failures = (_failure(task, now_ms) for task in replicas.unsteady if not _is_unhealthy(task))
    problems += () if is_finite else unhealthy_problems(replicas)
    if recorded_job_status(service).state == JOB_STATE_FAILED:
        remedy = f"swarmpy service logs {name}; then update or remove the job"
        problems.append(Problem(severity, "JobFailed", service.job.message, remedy))
    elif failure := next(filter(None, failures), ""):
        remedy = f"swarmpy service ps {name}, and swarmpy service logs {name}"
        remedy = replicas.restart_hint or remedy
        problems.append(Problem(severity, "TasksFailing", f"{counts}; {failure}", remedy))
    elif not service.allocation_error and (delay := dependency_delay or _delay(replicas, now_ms)):
        remedy = f"swarmpy service ps {name}" if replicas.tasks else f"swarmpy why {name}"
        problems.append(Problem(severity, "TasksNotReady", f"{counts}; {delay}", remedy))
    else:
        problems += _port_problems(replicas, now_ms)
    return [*problems, *_completion_problems(replicas), *_rollout_problems(replicas)]


def _missing_disks(replicas: Replicas, severity: Severity.ValueType) -> Iterator[Problem]:
    for task in filter(is_live, replicas.unsteady):
        node = node_name(replicas.nodes.get(task.node_id), task.node_id)
        for path, change in sorted(task.status.changed_sources.items()):
            cause = f"{task_name(task)} waits for its disk: {path} on {node} {change}"
            yield Problem(severity, "DiskNotMounted", cause, source_remedy(path, node))


def _completion_problems(replicas: Replicas) -> Iterator[Problem]:
    """Yield a problem if a service has completed that used to be restarted after exit code 0."""
    service = replicas.service
    if not (service.spec.may_be_script and replicas.completed):
        return
    if any(task.previous.state == TASK_STATE_COMPLETE for task in replicas.all_tasks):
        cause = (
            "it has exited with code 0, and is no longer restarted, because it has no restart key"
        )
        remedy = 'set restart: always to keep it running, or restart: "no" if it is a script'
        yield Problem(SEVERITY_WARNING, "ServiceCompleted", cause, remedy)


def _port_problems(replicas: Replicas, now_ms: int) -> Iterator[Problem]:
    """Yield a problem if tasks get requests on a port that they have not opened."""
    found = [
        (task, warning)
        for task in replicas.tasks
        for warning in task.status.warnings
        if warning_cause(task.status, warning) in {CAUSE_NOT_LISTENING, CAUSE_NOT_PUBLISHED}
        and replicas.state_of(task) is ReplicaState.READY
        and now_ms - task.created_at_ms >= OUTAGE_GRACE_MS
    ]
    for task, warning in found[:1]:
        severity = SEVERITY_CRITICAL if len(found) >= replicas.ready else SEVERITY_WARNING
        remedy = "correct the port in the file, or remove it if nothing is meant to listen there"
        if warning_cause(task.status, warning) == CAUSE_NOT_PUBLISHED:
            remedy = "then restart the engine on the task's host"
        yield Problem(severity, "PortNotListening", f"{task_name(task)}: {warning}", remedy)


def slow_start_problems(status: ServiceStatus, now_ms: int) -> Iterator[Problem]:
    """Yield a problem if requests fail during a start that is not yet overdue."""
    replicas, name = status.replicas, status.service.spec.name
    if status.problems or replicas.ready or is_job(status.service) or is_one_off(status.service):
        return
    for task in replicas.unsteady:
        if not task.status.started_at_ms and has_engine_error(replicas.nodes.get(task.node_id)):
            continue  # the node's problem names the cause
        has_listened = task.previous_listening.other_ports or task.status.listening.other_ports
        has_callers = task.ports or task.loopback_ports or has_listened
        began_ms = task.unready_since_ms or task.created_at_ms
        if has_callers and now_ms - began_ms >= OUTAGE_GRACE_MS:
            cause = f"requests fail, because no replica is ready; {_not_ready(task)}"
            remedy = f"wait, or see: swarmpy service logs {name}"
            yield Problem(SEVERITY_WARNING, "SlowStart", cause, remedy)
            return


def _is_unhealthy(task: Task) -> bool:
    """Such a task has a problem of its own."""
    return bool(task.status.failing_checks) and not is_terminated(task)


def _not_ready(task: Task) -> str:
    detail = task.status.error or task.status.message
    return f"{task_name(task)} is not ready" + (f": {detail}" if detail else "")


def _is_overdue(since_ms: int, now_ms: int) -> bool:
    return now_ms - since_ms >= STARTUP_GRACE_MS


def _pending_cause(replicas: Replicas, now_ms: int) -> str:
    service = replicas.service
    pending = [
        task
        for task in replicas.pending
        if not awaits_handover(task) or now_ms - task.created_at_ms >= OUTAGE_GRACE_MS
    ]
    if pending:
        count = "1 task is" if len(pending) == 1 else f"{len(pending)} tasks are"
        return f"{count} pending: {pending[0].pending_reason}"
    # A DaemonSet that selects no node is normal in Kubernetes, for example one for GPUs.
    is_global = service.spec.HasField("global") or service.spec.HasField("global_job")
    if is_global and not replicas.size and service.spec.kind != "DaemonSet":
        return NO_ELIGIBLE_NODE if _is_overdue(service.updated_at_ms, now_ms) else ""
    return ""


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
    # A stop resets the count of restarts, but not the failures that delay the next one.
    restarts = max(previous.restarts, 0 if is_running(task) else previous.failures)
    if restarts < CRASH_LOOP_THRESHOLD or is_stable or was_stable:
        return ""
    reason = previous.error or describe_exit_code(previous.exit_code)
    return f"{task_name(task)} was restarted {restarts} times: {reason}"


def _delay(replicas: Replicas, now_ms: int) -> str:
    """Describe why replicas are missing. Return "" if none is, or they may just be starting."""
    service = replicas.service
    if is_job(service) or replicas.ready >= replicas.desired:
        return ""
    for task in replicas.unsteady:
        state = replicas.state_of(task)
        if state is ReplicaState.NODE_DOWN:
            return f"the node {node_name(replicas.nodes.get(task.node_id), task.node_id)} is down"
        was_ready = is_running(task) and task.status.readiness_since_ms > task.status.since_ms
        if resumed_ms := resuming_since_ms(task):
            is_late = _is_overdue(resumed_ms, now_ms)
        else:
            is_late = was_ready or _is_overdue(readiness_since_ms(task), now_ms)
        if state is ReplicaState.STARTING and is_late and not _is_unhealthy(task):
            return _not_ready(task)
    if is_bare(service) and replicas.all_tasks and not replicas.occupied:
        return "its task was stopped, and a bare pod is not replaced"
    # A stateful service fills its next slot only when the others are ready.
    is_idle = replicas.ready + replicas.completed >= replicas.occupied
    missing = replicas.size - replicas.occupied
    if is_idle and _is_overdue(service.updated_at_ms, now_ms):
        return "1 has no task" if missing == 1 else f"{missing} have no task"
    return ""


def _awaited(replicas: Replicas, lookup: ServiceLookup) -> list[str]:
    """Return the names of the dependencies that keep the current version from starting."""
    if (wait := dependency_wait(replicas.service)) is not None:
        return list(wait.waiting_for)
    if replicas.all_tasks or not replicas.desired:
        return []
    unmet = unmet_dependencies(
        replicas.service,
        lookup.find,
        lambda other: lookup.replicas_of(other).all_tasks,
        replicas.nodes.get,
    )
    return [dependency.service for dependency in unmet]


def _dependency_delay(
    replicas: Replicas, awaited: Sequence[str], lookup: ServiceLookup, now_ms: int
) -> str:
    """Describe a wait for dependencies if it is overdue, or one of them has a problem."""
    waiting = f"waiting for {', '.join(awaited)}"
    if (wait := dependency_wait(replicas.service)) is not None and wait.failure:
        return f"{waiting}; {wait.failure}"
    queue, seen, is_progressing = list(awaited), set(awaited), False
    for name in queue:
        if (other := lookup.find(name)) is None:
            continue
        others = lookup.replicas_of(other)
        if indirect := _awaited(others, lookup):
            queue += (item for item in indirect if item not in seen)
            seen.update(indirect)
        elif problems := _problems(others, now_ms):
            return f"{waiting}; {name} has a problem ({problems[0].reason})"
        elif phase(other).is_stopped:
            waiting += f"; {name} is stopped, start it with: swarmpy service start {name}"
        elif replicas.all_tasks and (runs_to_completion(other) or has_unfinished_update(other)):
            is_progressing = True  # the previous version serves, however long this takes
    is_overdue = bool(awaited) and _is_overdue(replicas.service.updated_at_ms, now_ms)
    return waiting if is_overdue and not is_progressing else ""


def _rollout_problems(replicas: Replicas) -> Iterator[Problem]:
    rollout, name = replicas.service.rollout, replicas.service.spec.name
    if rollout.state == ROLLOUT_STATE_PAUSED:
        remedy = f"deploy a corrected version, or: {replicas.rollback_command}"
        if blocking_changes(replicas):
            remedy = (
                "deploy a corrected version, or, if the previous one can use that data: "
                f"{replicas.rollback_command} --accept OldVersionOnChangedData"
            )
        if aftermath(replicas):
            remedy = with_way_back(remedy, replicas.service)
        yield Problem(SEVERITY_WARNING, "RolloutPaused", pause_message(replicas), remedy)
    elif reports_rollback(replicas.service):
        remedy = f"see swarmpy events {name}; then deploy a corrected version of this service"
        yield Problem(SEVERITY_WARNING, "RolledBack", rollout.message, remedy)
