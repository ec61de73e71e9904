"""Decides whether a new version of a service may migrate a database as it starts.

Most applications do, and their previous version may not work on the new schema. The database is
another service, so the comparison of a task's own files (status/fallback.py) does not show it.
"""

from __future__ import annotations

from collections.abc import Iterable

from swarmpy.core.container.images import digests_for, images_of, pinned_reference
from swarmpy.core.container.offline_restart import runs_once
from swarmpy.core.model.references import networks_of
from swarmpy.core.model.service import is_restored, rules_of
from swarmpy.core.model.task import is_running
from swarmpy.core.orchestrator.depends_on import ServiceByName, TasksOf, dependencies_of
from swarmpy.core.storage.model import data_of, writes_data
from swarmpy.pb.objects_pb2 import Revision, Service, Task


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
    if not new_images(service, proven):
        return False
    dependencies = [row for one in dependencies_of(service, find) if (row := find(one.service))]
    if any(map(runs_once, dependencies)):
        return False  # it has a separate migration
    networks = networks_of([service.spec])
    reachable = [row for row in siblings if networks & networks_of([row.spec])]
    return any(_has_data(row, tasks_of) for row in dependencies + reachable)


def new_images(service: Service, proven: Revision) -> list[str]:
    """Return the images that `proven` did not run. Where a digest is unknown, the name decides."""
    digests = digests_for(service)

    def is_same(image: str, old: str) -> bool:
        if image in digests and old in proven.image_digests:
            return digests[image] == proven.image_digests[old]
        if image == old:
            return True
        return pinned_reference(image, digests) == pinned_reference(old, proven.image_digests)

    return [
        image
        for image in images_of(service.spec.task)
        if not any(is_same(image, old) for old in images_of(proven.spec.task))
    ]


def _has_data(service: Service, tasks_of: TasksOf) -> bool:
    """Only its tasks show the volumes that its image declares."""
    if any(data.is_written for data in data_of(service.spec.task)):
        return True
    return any(map(writes_data, tasks_of(service)))


def accepts_connections(task: Task) -> bool:
    """Return whether a task is running, and its node has seen it listen on a TCP port."""
    return is_running(task) and task.status.listening.found
