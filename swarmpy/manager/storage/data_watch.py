"""Selects the tasks whose data is observed, and keeps the results of deleted tasks."""

from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import runs_once
from swarmpy.core.release.verdict import is_open, start_of
from swarmpy.core.storage.changed_data import final_changes
from swarmpy.core.storage.model import written_keys
from swarmpy.manager.deploy.history.service_revisions import current_revision
from swarmpy.manager.deploy.rollback.removed_services import writes_removed_data
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, Service, Task
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def watch_data(view: View, task: Task, now_ms: int) -> None:
    """Have a new task observed if its version can still fail, and another one could return."""
    service = _unproven_service(view, task)
    if service is None:
        return
    revision = current_revision(view, service)
    if revision is None or not is_open(revision.verdict, now_ms):
        return
    versions, keys = task.data_watch.previous_versions, written_keys(task.spec)
    versions[service.id] = service.proven_version
    for other in view.services.by("stack_id", service.stack_id) if keys else ():
        if keys & written_keys(other.spec.task) and (own := current_revision(view, other)):
            has_succeeded = own.verdict.outcome == REVISION_OUTCOME_SUCCEEDED
            is_earlier = has_succeeded and start_of(own) < start_of(revision)
            versions[other.id] = other.spec_version if is_earlier else other.proven_version


def end_watch(view: View, task: Task) -> None:
    """Let a task of a proven version stop without a comparison, which would delay its successor."""
    if task.HasField("data_watch") and _unproven_service(view, task) is None:
        task.ClearField("data_watch")


def keep_changes(tx: Transaction, task: Task) -> None:
    """Before a task is deleted, record in its service that it may have changed the data."""
    service = _unproven_service(tx.view, task) and tx.services.find(task.service_id)
    if service is None or service.removing or service.data_changed_version >= task.spec_version:
        return
    if changes := final_changes(task):
        with tx.services.edit(service.id) as edited:
            edited.data_changed_version = task.spec_version
            edited.data_changes.CopyFrom(changes)


def _unproven_service(view: View, task: Task) -> Service | None:
    """Return a task's service if an earlier version, or a dropped service, could replace it."""
    service = view.services.find(task.service_id)
    if service is None or follows_kubernetes_rules(task.spec):
        return None
    is_update = 0 < service.proven_version < task.spec_version and not runs_once(service)
    retiring = view.services.by("retiring_in", service.stack_id)
    may_replace = retiring and service not in retiring
    return (
        service
        if is_update or may_replace or writes_removed_data(view, service.stack_id, task.spec)
        else None
    )
