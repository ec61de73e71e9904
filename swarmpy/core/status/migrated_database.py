"""Decides whether a migration of its database may explain why a previous version fails.

The remedy is a restore, which loses writes. So all of these must be true:

- The previous version has replaced one that may have migrated the database.
- It has not worked since then.
- The stack's data has not been restored since then.
- It has failed while the services that it needs were ready.
"""

from collections.abc import Iterable, Mapping, Sequence
from typing import Final

from swarmpy.core.findings.catalogue.fallback import DATABASE_MAY_BE_MIGRATED
from swarmpy.core.model.pod import crash_loop_message
from swarmpy.core.model.service import is_restored, phase
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import (
    is_serving,
    is_terminated,
    may_have_started,
    readiness_since_ms,
    since_ms,
    unhealthy_since_ms,
)
from swarmpy.core.status.crashes import has_crashed
from swarmpy.core.status.dependencies import (
    FAILURES,
    declared_dependencies,
    is_long_running,
    naming_dependency,
)
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.status.restore_point import with_way_back
from swarmpy.core.storage.model import exclusive_keys, writes_exclusive_data
from swarmpy.pb.causes_pb2 import CAUSE_NOT_LISTENING
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Service, Task

WORKING_MS: Final = 60_000
"""A version that is healthy for this long can use the database."""
REPORT_DELAY_MS: Final = 60_000
"""How long the report of error responses or of a failing check can lag behind its cause."""


def failed_migrating_task(service: Service, tasks: Sequence[Task], now_ms: int = 0) -> Task | None:
    """Return the last task of a paused or rolled back version that may have migrated a database.

    Return None once the previous version has worked after it. Until then, the reaper keeps it.
    Without `now_ms`, a task that is still healthy does not count.
    """
    if is_restored(service):
        version = service.spec_version - 1
    elif service.rollout.state == ROLLOUT_STATE_PAUSED:
        version = service.spec_version
    else:
        return None
    marked = (task for task in tasks if task.may_migrate and task.spec_version == version)
    failed = max(filter(may_have_started, marked), key=oldest_first, default=None)
    if failed is None:
        return None
    for task in tasks:
        if task.spec_version != version and task.status.started_at_ms:
            began_ms = max(task.status.started_at_ms, since_ms(failed))
            if _worked_until_ms(service, task, now_ms) - began_ms >= WORKING_MS:
                return None
    return failed


def _worked_until_ms(service: Service, task: Task, now_ms: int) -> int:
    """Return until when a task was healthy without error responses, or 0 if it never was."""
    has_never_passed = any(not check.was_healthy for check in task.status.failing_checks)
    if has_never_passed or CAUSE_NOT_LISTENING in task.status.warning_causes.values():
        return 0
    until_ms = unhealthy_since_ms(task) or (since_ms(task) if is_terminated(task) else now_ms)
    if service.error_responses.errors or service.gateway_error:
        # Their beginning is not stored. A later change of the service can only end the blame early.
        return min(until_ms, service.updated_at_ms - REPORT_DELAY_MS)
    return until_ms


def has_failed_rollback(service: Service) -> bool:
    return is_restored(service) and service.rollout.state == ROLLOUT_STATE_PAUSED


def is_failing(service: Service, problems: Iterable[Problem]) -> bool:
    """Return whether a service has a problem that `with_likely_cause` may explain."""
    return has_failed_rollback(service) or any(one.reason in FAILURES for one in problems)


def with_likely_cause(
    replicas: Replicas,
    problems: Sequence[Problem],
    stack: Mapping[str, Replicas],
    restored_at_ms: int,
    now_ms: int,
) -> Sequence[Problem]:
    """Return the problems of a failing service, with the dependency or migration behind them.

    `stack` has the services of its stack by name. `restored_at_ms` is when any of their data was
    last replaced, or 0.
    """
    service = replicas.service
    needed = declared_dependencies(service, stack)
    if stopped := [one for one in needed if phase(one.service).is_stopped]:
        return naming_dependency(problems, stopped[0])
    failed = failed_migrating_task(service, replicas.all_tasks, now_ms)
    if failed is None or restored_at_ms > failed.created_at_ms:
        return problems
    if any(task.spec_version == failed.spec_version for task in replicas.tasks):
        return problems  # the previous version has not returned
    needed += filter(_may_be_database, stack.values())
    if unavailable := [one for one in needed if not one.ready]:
        return naming_dependency(problems, unavailable[0])
    serving = (task for one in needed for task in one.tasks if is_serving(task))
    ready_ms = max(map(readiness_since_ms, serving), default=0)
    if not _has_failed_since(replicas, problems, ready_ms, now_ms):
        return problems
    finding = DATABASE_MAY_BE_MIGRATED(service.spec.name)
    remedy = with_way_back(finding.remedy, service)
    return [*problems, Problem(SEVERITY_WARNING, "DatabaseMayBeMigrated", finding.message, remedy)]


def _may_be_database(replicas: Replicas) -> bool:
    """Many files omit `depends_on`. A service that the same migration may have broken is none."""
    service = replicas.service
    has_data = exclusive_keys(service.spec.task) or any(
        map(writes_exclusive_data, replicas.all_tasks)
    )
    is_suspect = failed_migrating_task(service, replicas.all_tasks) is not None
    return bool(has_data) and is_long_running(service) and not is_suspect


def _has_failed_since(
    replicas: Replicas, problems: Iterable[Problem], ready_ms: int, now_ms: int
) -> bool:
    """A problem outlasts the outage of a dependency, and is no evidence until it recurs."""
    crashed = filter(has_crashed, replicas.all_tasks)
    later = [task for task in crashed if max(task.created_at_ms, task.start_after_ms) >= ready_ms]
    if len(later) > 1:  # the first may have met a dependency that did not listen yet
        return True
    is_ongoing = any(one.reason in FAILURES - {"TasksFailing"} for one in problems)
    restarts_in_pod = any(crash_loop_message(task.status.containers) for task in replicas.tasks)
    return (is_ongoing or restarts_in_pod) and now_ms - ready_ms >= REPORT_DELAY_MS
