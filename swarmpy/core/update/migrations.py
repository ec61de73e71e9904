"""Decides whether a new version of a service may migrate a database as it starts.

Most applications do, and their previous version may not work on the new schema. The database is
another service, so the comparison of a task's own files (storage/changed_data.py) does not show it.

    starts │ no port, or only 502: it may be migrating │ judged like any other version
           └─────────────── for its migration time, or until an explicit progress deadline

The node reports the first stage (health/observation.py), and status/migrations.py explains it.
"""

from collections.abc import Iterable, Sequence
from typing import Final

from swarmpy.core.container.images import new_images
from swarmpy.core.container.port_readiness import listen_limit_ms
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import is_restored, rules_of, runs_once
from swarmpy.core.model.task import is_running, since_ms
from swarmpy.core.orchestrator.depends_on import ServiceByName, TasksOf, dependencies_of
from swarmpy.core.status.migrations import migration_deadline_ms
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.storage.model import data_of, writes_exclusive_data
from swarmpy.core.update.responses import Window, total
from swarmpy.core.update.update import DEFAULT_PROGRESS_DEADLINE_S
from swarmpy.pb.objects_pb2 import Revision, Service, Task, Verdict
from swarmpy.pb.types_pb2 import PULL_POLICY_NEVER

BUILT_IMAGE_TIME_S: Final = 120.0
"""Less than for a pulled image: if a user's own build does not start, a mistake is more likely."""
VERDICT_TIME_MS: Final = 120_000
"""How long probation lasts after a migration's deadline, so that further errors can fail it."""


def may_migrate_database(
    service: Service,
    proven: Revision,
    siblings: Iterable[Service],
    find: ServiceByName,
    tasks_of: TasksOf,
) -> bool:
    """Return whether the current version may change a schema that the `proven` one has used.

    `siblings` are the other services of its stack. The result is stored in `Task.may_migrate`.
    """
    rules = rules_of(service.spec)
    if rules.is_docker or rules.is_kubernetes:
        return False
    if is_restored(service) or runs_once(service):
        return False
    if not new_images(service, proven.spec, proven.image_digests):
        return False
    dependencies = _dependencies(service, find)
    if any(_is_separate_migration(row, find, tasks_of) for row in dependencies):
        return False
    networks = networks_of([service.spec])
    reachable = [row for row in siblings if networks & networks_of([row.spec])]
    return any(_may_be_database(row, tasks_of) for row in dependencies + reachable)


def _dependencies(service: Service, find: ServiceByName) -> list[Service]:
    return [row for one in dependencies_of(service, find) if (row := find(one.service))]


def _is_separate_migration(service: Service, find: ServiceByName, tasks_of: TasksOf) -> bool:
    """A step that awaits no database does something else, such as generating keys."""
    if not runs_once(service):
        return False
    return any(_may_be_database(row, tasks_of) for row in _dependencies(service, find))


def _may_be_database(service: Service, tasks_of: TasksOf) -> bool:
    """Return whether it keeps running and has data. Only its tasks show its image's volumes."""
    if runs_once(service):
        return False
    if any(data.is_exclusive for data in data_of(service.spec.task)):
        return True
    return any(map(writes_exclusive_data, tasks_of(service)))


def accepts_connections(task: Task) -> bool:
    """Return whether a task is running, and its node has seen it listen on a TCP port."""
    return is_running(task) and task.status.listening.found


def migration_time_s(service: Service, task: Task, *, is_built: bool) -> float:
    """Return how long a new task that may migrate is awaited for that; 0 if it is not.

    An explicit progress deadline takes precedence, and is read when it is needed.
    """
    previous = task.previous_listening
    expected_ports = task.awaited_ports or previous.other_ports
    if not previous.found or not expected_ports:
        return 0
    is_local = any(one.pull_policy == PULL_POLICY_NEVER for one in task.spec.containers)
    if is_built or is_local:
        ordinary_start_s = listen_limit_ms(previous, has_started=False) / 1000
        return max(BUILT_IMAGE_TIME_S, ordinary_start_s)
    return DEFAULT_PROGRESS_DEADLINE_S


def postpone_for_migration(
    verdict: Verdict, replicas: Replicas, windows: Sequence[Window], now_ms: int
) -> bool:
    """Return whether the 5xx verdict has to wait, and if so extend the probation in `verdict`.

    It waits while every error of the new tasks is a 502 from their own proxy.
    """
    tasks = [task for task in replicas.tasks if task.migration_time_s and is_running(task)]
    until_ms = migration_deadline_ms(replicas.service, tasks)
    if until_ms <= now_ms:
        return False
    started_ms = min(map(since_ms, tasks))
    responses = total(*(one for one in windows if one.start_ms >= started_ms))
    if not responses.errors or responses.bad_gateway < responses.errors:
        return False
    verdict.migration_seen_ms = now_ms
    if verdict.probation_until_ms:
        verdict.probation_until_ms = max(verdict.probation_until_ms, until_ms + VERDICT_TIME_MS)
    return True
