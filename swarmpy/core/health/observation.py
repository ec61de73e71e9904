"""A node's view of the failing health checks of a task that has a health rule.

The task's state machine stops an unhealthy container. So until the rule says to replace the task,
the state machine is shown a container without a check, and the failure goes into the status.
"""

import hashlib
import re
from copy import deepcopy
from dataclasses import replace
from typing import Final

from swarmpy.core.container.state import Container
from swarmpy.core.container.step import ObservedState
from swarmpy.core.health.check import Schedule
from swarmpy.core.model.pod import needs_sandbox
from swarmpy.pb.health_pb2 import FailingCheck
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING

OVERDUE_MS: Final = 60_000
"""A long `interval` or `start_period` keeps traffic from a server that listens only this long."""
COMMAND_MAX_CHARS: Final = 120
_BAD_GATEWAY: Final = r"(?<![\w.])502\b(?! ms)"
_CREDENTIAL_NAME: Final = r"(?i)pass(?!wd\b)|pwd|secret|token|key|auth|credential"
_CREDENTIAL_ARGUMENT: Final = r"^-([pPawuH]|[a-zA-Z]*[uH]$)|^--(user|header)|[@?]"


def apply_health_rule(task: Task, observed: ObservedState, now_ms: int) -> ObservedState:
    """Return the observed state as the task's state machine is to see it."""
    if not task.HasField("health_rule"):
        return observed
    is_pod, status = needs_sandbox(task.spec), observed.status
    recorded = {check.container: check for check in status.failing_checks}
    shown: dict[str, Container] = {}
    checks = []
    for spec in task.spec.containers:
        name = spec.name if is_pod else ""
        container = observed.pod.containers.get(name, observed.container)
        check = recorded.get(name)
        if container is not None:
            if container.running:
                check = _failing_check(task, spec, container, observed, check, now_ms)
            shown[name] = _as_shown(task, container, check)
        if check is not None:
            checks.append(check)
    checks.sort(key=lambda check: (check.was_healthy, not check.since_ms, check.since_ms))
    observed = replace(
        observed,
        failing_checks=tuple(checks),
        is_withheld=bool(checks) and not _gets_traffic(task, observed),
    )
    if not is_pod:
        return replace(observed, container=shown.get(""))
    containers = {**observed.pod.containers, **shown}
    return replace(observed, pod=replace(observed.pod, containers=containers))


def observe_migration(observed: ObservedState, now_ms: int, *, has_no_port: bool) -> ObservedState:
    """Note whether a task that has a migration time may be migrating now."""
    may_be_migrating = has_no_port or _has_only_answered_502(observed)
    if may_be_migrating or observed.status.may_be_migrating:
        return replace(observed, may_be_migrating=may_be_migrating, migration_seen_ms=now_ms)
    return replace(observed, may_be_migrating=False)


def _has_only_answered_502(observed: ObservedState) -> bool:
    """An unhealthy task may get no requests, so its check's output is the only evidence."""
    container, status = observed.container, observed.status
    if container is None or not container.running:
        return False
    if _has_check_result(status):
        return False
    return re.search(_BAD_GATEWAY, container.health_output) is not None


def _has_check_result(status: TaskStatus) -> bool:
    """Return whether its check has passed, or a failure has counted."""
    if status.failing_checks:
        return any(check.was_healthy or check.since_ms for check in status.failing_checks)
    return status.state >= TASK_STATE_RUNNING


def overdue_at_ms(task: Task, observed: ObservedState) -> int | None:
    """Return when a plain task's first pass is overdue; None if it is not waiting for one."""
    container, status = observed.container, observed.status
    if not task.HasField("health_rule") or container is None or not container.running:
        return None
    has_started = status.state >= TASK_STATE_STARTING and not status.offline_restarts.exited_run_id
    if container.healthy is not False or _is_ready(status) or not has_started:
        return None
    restarted_ms = status.offline_restarts.restarted_at_ms
    return max(status.since_ms, status.readiness_since_ms, restarted_ms) + OVERDUE_MS


def record_health(status: TaskStatus, observed: ObservedState, now_ms: int) -> None:
    """Write the state of the checks to a new status. A recovery counts as becoming ready."""
    del status.failing_checks[:]
    status.failing_checks.extend(observed.failing_checks)
    if observed.status.failing_checks and not observed.failing_checks and _is_ready(status):
        status.readiness_since_ms = now_ms
    containers = filter(None, (observed.container, *observed.pod.containers.values()))
    schedules = filter(None, (container.health_schedule for container in containers))
    status.check_time_s = max(
        (schedule.allowed_s for schedule in schedules), default=observed.status.check_time_s
    )


def _failing_check(
    task: Task,
    spec: ContainerSpec,
    container: Container,
    observed: ObservedState,
    recorded: FailingCheck | None,
    now_ms: int,
) -> FailingCheck | None:
    """Return the record of a running container's check. Only a pass or a new run ends one."""
    schedule = container.health_schedule
    if schedule is None or container.healthy:
        return None
    if recorded is not None and recorded.run_id == container.run_id:
        check = deepcopy(recorded)
    else:
        check = FailingCheck(
            container=container.name,
            run_id=container.run_id,
            digest=hashlib.sha256(repr(schedule).encode()).hexdigest()[:16],
            command=describe_command(schedule, spec),
            interval_s=schedule.interval_s,
            is_from_image=not spec.health_check.test,
            was_healthy=recorded is None and _has_started(container, observed.status),
        )
        is_overdue = container.run_id == observed.overdue_run_id
        has_failed_before = check.digest in task.health_rule.failed_digests
        may_not_pass = container.has_check_error or is_overdue or has_failed_before
        if not container.unhealthy and (check.was_healthy or not may_not_pass):
            return None
    # A failure from during a migration counts only after the check has run again.
    next_result_ms = observed.migration_seen_ms + 1000 * (schedule.interval_s + schedule.timeout_s)
    is_outdated = not check.was_healthy and observed.migration_seen_ms and now_ms < next_result_ms
    if container.unhealthy and not is_outdated:
        check.since_ms = min(check.since_ms or now_ms, now_ms)  # the clock may have been set back
    check.output = container.health_output or check.output
    check.obstacle = container.check_obstacle
    return check


def _has_started(container: Container, status: TaskStatus) -> bool:
    """Return whether the last report shows that this run has completed its start."""
    if not status.containers:
        return _is_ready(status)
    run = (container.name, container.run_id)
    return any(one.started and (one.name, one.run_id) == run for one in status.containers)


def _as_shown(task: Task, container: Container, check: FailingCheck | None) -> Container:
    failure_ms = 0 if check is None else check.since_ms
    if container.unhealthy and 0 < failure_ms == task.health_rule.replaced_failure_ms:
        return container
    if check is not None or container.has_check_error:
        return replace(container, healthy=None, unhealthy=False)
    return container if container.running else replace(container, unhealthy=False)


def _gets_traffic(task: Task, observed: ObservedState) -> bool:
    if observed.port_check.is_waiting:
        return False
    rule = task.health_rule
    return rule.gets_traffic if rule.HasField("gets_traffic") else _is_ready(observed.status)


def _is_ready(status: TaskStatus) -> bool:
    return status.state == TASK_STATE_RUNNING and not status.unready


def describe_command(schedule: Schedule, spec: ContainerSpec) -> str:
    """Return a check's command up to the first word that may be a credential.

    The text reaches notifications, and the checks of databases often contain a password.
    """
    argv = schedule.argv[2:] if schedule.argv[:2] == ("/bin/sh", "-c") else schedule.argv
    secrets = [
        value
        for name, value in spec.environment.items()
        if value and re.search(_CREDENTIAL_NAME, name)
    ]
    words: list[str] = []
    for word in " ".join(argv).split():
        is_program = not words and "=" not in word
        is_suspect = re.search(_CREDENTIAL_NAME, word) or re.search(_CREDENTIAL_ARGUMENT, word)
        if not is_program and (is_suspect or any(secret in word for secret in secrets)):
            words.append("...")
            break
        words.append(word)
    return " ".join(words)[:COMMAND_MAX_CHARS]
