"""Marks the tasks that may migrate a database as they start."""

from swarmpy.core.container.images import images_of
from swarmpy.core.update.migrations import may_migrate_database, migration_time_s
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.images.queries import images_of_task
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, Service, Task
from swarmpy.store.view import View


def mark_migration(view: View, task: Task) -> None:
    """Mark a new task of an unproven version. Its awaited ports must be set."""
    service = view.services.find(task.service_id)
    if service is None or not service.proven_version < task.spec_version == service.spec_version:
        return
    revisions = view.revisions.by("service_id", service.id)
    proven = next((row for row in revisions if row.number == service.proven_revision), None)
    if proven is None:
        return
    members = view.services.by("stack_id", service.stack_id) if service.stack_id else ()
    siblings = (row for row in members if row.id != service.id)
    find = service_lookup(view).find
    task.may_migrate = may_migrate_database(
        service, proven, siblings, find, lambda row: view.tasks.by("service_id", row.id)
    )
    if task.may_migrate and verdict_of(view, service).outcome != REVISION_OUTCOME_SUCCEEDED:
        is_built = _has_built_image(view, service, task)
        task.migration_time_s = migration_time_s(service, task, is_built=is_built)


def _has_built_image(view: View, service: Service, task: Task) -> bool:
    """A build, also one from Git, is pushed to the swarm unless it names a registry."""
    if images_of_task(view, task):
        return True
    newest = releases_of(view, service.stack_id)[-1:]
    return any(image in row.spec.built_images for row in newest for image in images_of(task.spec))
