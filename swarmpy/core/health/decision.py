"""Decides whether an unhealthy task gets traffic, and when it is replaced.

    the task                                         is replaced
    has no data, and another replica is healthy      after one more check, but not twice in a row
    was healthy since it started                     after a wait, one replica at a time
    is a reused container, its version was healthy   likewise; without data, after one more check
    has no data, and its version was healthy         likewise, with a long back-off
    otherwise                                        never: it may be importing or wrongly checked

It gets traffic while no task of its service is healthy.
"""

from collections.abc import Callable, Sequence
from copy import deepcopy
from typing import Final, NamedTuple

from swarmpy.core.model.task import (
    has_completed,
    has_passed_check,
    is_available,
    is_healthy,
    is_running,
    readiness_since_ms,
    should_run,
    unhealthy_since_ms,
)
from swarmpy.core.orchestrator.kept_containers import is_replacement
from swarmpy.core.orchestrator.restart import policy_refusal, uses_attempt
from swarmpy.core.storage.model import writes_exclusive_data
from swarmpy.pb.health_pb2 import HealthRule, ReplicaHealth
from swarmpy.pb.objects_pb2 import Task

WAIT_MS: Final = 120_000
DATA_WAIT_MS: Final = 600_000
RETRY_MS: Final = 600_000
"""The first back-off of a task that has never been healthy. It doubles with each replacement."""
MAX_DOUBLINGS: Final = 7
REPORT_MS: Final = 2_000
"""The time for a check to run, and for its result to arrive."""

type ReplicasOf = Callable[[str], Sequence[ReplicaHealth]]
"""Returns the tasks that occupy the slots of a service, by its id, except those on down nodes."""


class Review(NamedTuple):
    rule: HealthRule
    next_ms: int | None = None
    """When the decision changes through time alone."""


def replica_health(task: Task, *, can_restart: bool) -> ReplicaHealth:
    """Summarize a task. `can_restart` is whether its node could start it again."""
    since_ms, wait_ms = unhealthy_since_ms(task), replacement_wait_ms(task)
    rule = task.health_rule
    is_replacement = bool(rule.replacements or rule.replaced_failure_ms) and not is_healthy(task)
    is_in_progress = is_being_replaced(task) or (is_replacement and not since_ms)
    return ReplicaHealth(
        task_id=task.id,
        service_id=task.service_id,
        spec_version=task.spec_version,
        is_healthy=is_healthy(task),
        is_available=is_available(task) or (has_completed(task) and not should_run(task)),
        ready_since_ms=readiness_since_ms(task),
        unhealthy_since_ms=since_ms,
        was_healthy=_was_healthy(task),
        due_ms=since_ms + wait_ms if can_restart and wait_ms is not None else 0,
        is_being_replaced=is_in_progress and should_run(task),
        is_failed_replacement=is_replacement and bool(since_ms),
    )


def review(
    task: Task, replicas_of: ReplicasOf, now_ms: int, *, can_restart: bool, is_held: bool
) -> Review:
    """Return the next rule of a live task that should run.

    `is_held` means that its requests wait for another version.
    """
    rule = _with_history(task)
    rule.ClearField("gets_traffic")
    rule.replaced_failure_ms = 0
    if not task.status.failing_checks:
        return Review(rule)
    others = [one for one in replicas_of(task.service_id) if one.task_id != task.id]
    oldest = task.spec_version if rule.is_waived else 0  # it has to take over from older versions
    has_alternative = is_held or any(one.is_healthy for one in others if one.spec_version >= oldest)
    rule.gets_traffic = not (has_alternative or rule.may_fail_on_purpose)
    due_ms = _due_ms(task, others, replicas_of) if can_restart else None
    if due_ms is None or now_ms < due_ms:
        return Review(rule, due_ms)
    rule.replaced_failure_ms = task.status.failing_checks[0].since_ms
    return Review(rule)


def is_being_replaced(task: Task) -> bool:
    """Return whether its node has been told to stop it for its current failure."""
    failure_ms = task.health_rule.replaced_failure_ms
    return any(0 < failure_ms == check.since_ms for check in task.status.failing_checks)


def replacement_wait_ms(task: Task) -> int | None:
    """Return how long an unhealthy task runs without a healthy replica; None for no limit."""
    if not _is_replaceable(task):
        return None
    rule, has_data = task.health_rule, writes_exclusive_data(task)
    record = task.status.offline_restarts
    is_compared = record.is_on_trial and (record.count > 0 or is_replacement(task))
    is_reused = is_compared and rule.version_was_healthy  # after a reboot, or in its place
    if rule.policy.HasField("wait_s"):
        wait_ms = int(rule.policy.wait_s * 1000)
    elif has_data:
        wait_ms = DATA_WAIT_MS
    else:
        wait_ms = _one_more_check_ms(task) if is_reused else WAIT_MS
    if is_reused or _was_healthy(task):
        return wait_ms
    if has_data or not rule.version_was_healthy:
        return None
    doublings = min(max(rule.replacements - 1, 0), MAX_DOUBLINGS)
    return max(wait_ms, RETRY_MS << doublings)


def _one_more_check_ms(task: Task) -> int:
    return int(task.status.failing_checks[0].interval_s * 1000) + REPORT_MS


def _with_history(task: Task) -> HealthRule:
    """Return a copy of the task's rule that includes what its status shows."""
    rule = deepcopy(task.health_rule)
    if is_healthy(task):
        rule.replacements = 0
    elif rule.replaced_failure_ms and not is_being_replaced(task):  # it was restarted in place
        rule.replacements += 1
    rule.version_was_healthy |= has_passed_check(task)
    if rule.version_was_healthy:
        del rule.failed_digests[:]
        rule.is_waived = False
    elif is_running(task):  # it listens, so the check may be wrong
        checks = task.status.failing_checks
        failed = {one.digest for one in checks if one.since_ms and not one.was_healthy}
        rule.failed_digests.extend(sorted(failed.difference(rule.failed_digests)))
        rule.is_waived &= failed.issubset(task.health_rule.failed_digests)
    return rule


def _was_healthy(task: Task) -> bool:
    checks = task.status.failing_checks
    return is_running(task) and bool(checks) and all(check.was_healthy for check in checks)


def _is_replaceable(task: Task) -> bool:
    """Return whether it is unhealthy, may be stopped for that, and would then be started again."""
    since_ms = unhealthy_since_ms(task)
    if not since_ms or task.health_rule.policy.never:
        return False
    attempts_ms = [*task.previous.attempts_ms, *task.status.offline_restarts.attempts_ms]
    is_counted = uses_attempt(task.status)
    return not policy_refusal(task.spec.restart, attempts_ms if is_counted else (), since_ms)


def _due_ms(task: Task, others: Sequence[ReplicaHealth], replicas_of: ReplicasOf) -> int | None:
    """Return when to replace a task, or None if that depends on another change."""
    if not _is_replaceable(task):
        return None
    if is_being_replaced(task):
        return 0
    own = replica_health(task, can_restart=True)
    healthy = [one for one in others if one.is_healthy and one.spec_version == own.spec_version]
    # A replacement that is not healthy either may only need longer to start than its check allows.
    may_be_starting = own.is_failed_replacement and not own.was_healthy
    if healthy and not (writes_exclusive_data(task) or may_be_starting):
        # With a shared cause, the replicas fail and recover up to one interval apart.
        since_ms = max(own.unhealthy_since_ms, min(one.ready_since_ms for one in healthy))
        return since_ms + _one_more_check_ms(task)
    if not own.due_ms or any(_must_wait_for(own, other) for other in others):
        return None
    start_ms = _dependencies_ready_ms(task, replicas_of)
    if start_ms is None:
        return None
    return own.due_ms + max(0, start_ms - own.unhealthy_since_ms)


def _must_wait_for(own: ReplicaHealth, other: ReplicaHealth) -> bool:
    if other.is_being_replaced:
        return True
    if own.was_healthy and other.is_failed_replacement:
        return other.unhealthy_since_ms >= own.unhealthy_since_ms  # replacing has not helped
    if not other.due_ms or other.was_healthy != own.was_healthy:
        return False
    return (other.due_ms, other.task_id) < (own.due_ms, own.task_id)


def _dependencies_ready_ms(task: Task, replicas_of: ReplicasOf) -> int | None:
    """Return since when all dependencies are available, or None if one is not."""
    ready_ms = 0
    for service_id in task.health_rule.dependency_ids:
        times_ms = [one.ready_since_ms for one in replicas_of(service_id) if one.is_available]
        if not times_ms:
            return None
        ready_ms = max(ready_ms, min(times_ms))
    return ready_ms
