"""Decides when a task that keeps running with a failing health check fails its deployment."""

from copy import deepcopy
from math import inf
from typing import Final

from swarmpy.core.container.port_readiness import listen_limit_ms
from swarmpy.core.findings.causes import coded, set_message
from swarmpy.core.model.events import describe_failing_check
from swarmpy.core.model.task import (
    fails_check,
    has_passed_check,
    is_live,
    is_working,
    should_run,
    since_ms,
    unhealthy_since_ms,
)
from swarmpy.core.storage.model import writes_exclusive_data
from swarmpy.pb.causes_pb2 import CAUSE_UNHEALTHY
from swarmpy.pb.health_pb2 import CHECK_OBSTACLE_CANNOT_START, CHECK_OBSTACLE_TIMED_OUT
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_FAILED, TASK_STATE_STARTING

GRACE_MS: Final = 150_000
"""For a failure that may not be the deployment's. A hung task is replaced within this time."""
_DEADLINE: Final = "x-swarmpy.update.progress_deadline (--update-progress-deadline)"
_START_PERIOD: Final = "healthcheck.start_period (--health-start-period)"
_TIMEOUT: Final = "healthcheck.timeout (--health-timeout)"
DEADLINE_REMEDY: Final = f"to allow more time, set {_DEADLINE}"


def cannot_start_check(status: TaskStatus) -> bool:
    """Return whether the command of a check that has never passed cannot start."""
    return any(
        check.obstacle == CHECK_OBSTACLE_CANNOT_START and not check.was_healthy
        for check in status.failing_checks
    )


def time_setting(status: TaskStatus) -> str:
    """Return the setting that allows a task that was never healthy more time; "" if none helps."""
    if status.may_be_migrating:
        return _DEADLINE
    if not status.failing_checks:
        has_no_result = status.check_time_s > 0 and not status.has_health_check
        return _DEADLINE if has_no_result else ""
    check = status.failing_checks[0]
    if check.was_healthy or cannot_start_check(status):
        return ""
    if check.obstacle == CHECK_OBSTACLE_TIMED_OUT:
        return f"{_TIMEOUT} or {_START_PERIOD}"
    has_used_up_retries = check.since_ms > 0
    return _START_PERIOD if has_used_up_retries else _DEADLINE


def describe_failed_check(status: TaskStatus) -> str:
    """Describe the check that has failed a deployment, and how to allow more time. "" if none."""
    description, setting = describe_failing_check(status), time_setting(status)
    if description and setting:
        return f"{description}; to allow more time, set {setting}"
    return description


def failure_due_ms(task: Task, start_ms: float) -> float:
    """Return when a live task's check fails a deployment that began at `start_ms`, or infinity."""
    failure_ms = unhealthy_since_ms(task)
    if not failure_ms or not is_live(task) or is_working(task):
        return inf
    if failure_ms < start_ms:
        return start_ms + GRACE_MS
    if fails_check(task):
        return failure_ms
    return failure_ms + listen_limit_ms(task.previous_listening, has_started=False)


def check_deadline_ms(task: Task) -> int:
    """Return until when a starting task's health check lets it start; 0 if that does not apply."""
    is_undecided = task.status.failing_checks and not unhealthy_since_ms(task)
    is_starting = task.status.state == TASK_STATE_STARTING or is_undecided
    if not (is_starting and task.status.check_time_s):
        return 0
    return since_ms(task) + int(task.status.check_time_s * 1000)


def migration_limit_ms(task: Task, start_ms: int) -> int:
    """Return when the migration time of a started task ends. It excludes the image's download."""
    return max(start_ms, since_ms(task)) + int(task.migration_time_s * 1000)


def default_deadline_ms(task: Task, start_ms: int, usual_ms: int) -> int:
    """Return until when a task is awaited from `start_ms`, if its service sets no deadline.

    That is `usual_ms`, or the end of a shorter migration time. Its health check can allow more.
    """
    limit_ms = usual_ms
    if task.status.may_be_migrating:
        limit_ms = min(limit_ms, migration_limit_ms(task, start_ms))
    return max(limit_ms, check_deadline_ms(task))


def may_be_changing_data(task: Task) -> bool:
    """Return whether a restart of an unhealthy task could interrupt an import or a migration."""
    return writes_exclusive_data(task) or (task.may_migrate and not has_passed_check(task))


def as_crashed(task: Task) -> Task:
    """Return an unhealthy task as if it had been stopped at once, and any other one as it is.

    Probation then counts it, however long its replacement is put off.
    """
    failure_ms = unhealthy_since_ms(task)
    is_counted = should_run(task) or task.health_rule.replaced_failure_ms
    if not (failure_ms and is_counted and task.health_rule.version_was_healthy):
        return task
    crashed = deepcopy(task)
    crashed.status.state, crashed.status.since_ms = TASK_STATE_FAILED, failure_ms
    if not task.status.failing_checks[0].was_healthy:
        crashed.status.started_at_ms = 0
    set_message(crashed.status, coded(CAUSE_UNHEALTHY, describe_failing_check(task.status)))
    return crashed
