"""Tells the user that a new version may be migrating its database.

core/update/migrations.py decides for which versions that is possible.
"""

from collections.abc import Iterable, Iterator
from typing import Final

from swarmpy.core.health.deployment import check_deadline_ms, migration_limit_ms
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.service import is_current_version
from swarmpy.core.model.task import is_live, may_have_started, since_ms
from swarmpy.core.status.problem import Problem
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.storage.model import writes_exclusive_data
from swarmpy.core.update.update import deadline_ms
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import ROLLOUT_STATE_PAUSED, Service, Task, Verdict
from swarmpy.pb.specs_pb2 import DEPENDENCY_CONDITION_COMPLETED

ORDINARY_START_MS: Final = 10_000
"""A shorter start is no problem in `status`."""
RECENT_RESPONSE_MS: Final = 35_000
"""Two samples of the ingress's counts."""


def migration_deadline_ms(service: Service, tasks: Iterable[Task]) -> int:
    """Return until when these tasks may migrate, or 0. A user can change the deadline meanwhile."""
    started = (x for x in tasks if x.migration_time_s and is_live(x) and may_have_started(x))
    return max((_deadline_ms(service, task) for task in started), default=0)


def _deadline_ms(service: Service, task: Task) -> int:
    start_ms = max(task.created_at_ms, task.start_after_ms, service.rollout.resumed_at_ms)
    progress_deadline_ms = start_ms + deadline_ms(service.spec.update)
    if service.spec.update.progress_deadline_s:
        return progress_deadline_ms
    limit_ms = min(progress_deadline_ms, migration_limit_ms(task, start_ms))
    return max(limit_ms, check_deadline_ms(task))


def migration_phase(replicas: Replicas) -> str:
    """Return the line for a deployment that waits for a migration, or ""."""
    until_ms = migration_deadline_ms(replicas.service, _migrating_tasks(replicas))
    if not until_ms:
        return ""
    return f"{_describe_wait(replicas, until_ms)}; {_way_back(replicas)}"


def migration_problems(replicas: Replicas, verdict: Verdict, now_ms: int) -> Iterator[Problem]:
    """Yield a problem while a version is awaited because it may be migrating."""
    if now_ms - verdict.migration_seen_ms < RECENT_RESPONSE_MS and not verdict.response_failure:
        tasks = replicas.tasks
    else:
        tasks = [x for x in _migrating_tasks(replicas) if now_ms - since_ms(x) >= ORDINARY_START_MS]
    until_ms = migration_deadline_ms(replicas.service, tasks)
    if now_ms < until_ms:
        remedy = f"see swarmpy service logs {replicas.service.spec.name}; {_way_back(replicas)}"
        cause = _describe_wait(replicas, until_ms)
        yield Problem(SEVERITY_WARNING, "MayBeMigrating", cause, remedy)


def _migrating_tasks(replicas: Replicas) -> list[Task]:
    service = replicas.service
    if service.rollout.state == ROLLOUT_STATE_PAUSED:
        return []
    tasks = (task for task in replicas.tasks if task.status.may_be_migrating)
    return [task for task in tasks if is_current_version(service, task)]


def _describe_wait(replicas: Replicas, until_ms: int) -> str:
    work = "upgrading its data" if _may_be_the_database(replicas) else "migrating its database"
    return f"it may be {work}, and is awaited until {format_utc_time(until_ms)}"


def _may_be_the_database(replicas: Replicas) -> bool:
    """Return whether it has data of its own, and depends on no service that keeps running."""
    conditions = {one.condition for one in replicas.service.spec.depends_on}
    has_server = bool(conditions - {DEPENDENCY_CONDITION_COMPLETED})
    return not has_server and any(map(writes_exclusive_data, replicas.tasks))


def _way_back(replicas: Replicas) -> str:
    return f"to go back sooner: {replicas.rollback_command}"
