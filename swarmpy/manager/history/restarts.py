"""Lets a version's probation continue through a restart, a rotation, or a change of its settings.

A rotation is a new version of a config or secret that the stack's file does not define.
"""

from __future__ import annotations

from copy import deepcopy

from swarmpy.core.container.images import digests_for
from swarmpy.core.model.file_versions import following_references
from swarmpy.core.model.service import is_job, is_restored, rules_of, runs_to_completion
from swarmpy.core.stack.history import has_changed
from swarmpy.core.update.verdict import is_open, is_same_version, start_of
from swarmpy.manager.history.service_revisions import current_revision
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_SUCCEEDED, Revision, Service, Verdict
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def continue_probation(tx: Transaction, service: Service, now_ms: int) -> bool:
    """Keep the rollback target if `tx` changes a service, but not its version on probation.

    Returns whether it does. `service` must be an object that this transaction writes.
    """
    stored = tx.view.services.get(service.id)
    revision = current_revision(tx.view, stored)
    if revision is None or not is_open(revision.verdict, now_ms):
        return False
    changed = Revision(spec=service.spec, image_digests=digests_for(service))
    if not is_same_release(tx.view, service, revision, changed):
        return False
    if not _can_be_rolled_back(tx.view, stored):
        return False
    service.proven_revision = stored.proven_revision
    service.proven_version = stored.proven_version
    _renumber(tx, stored, service.spec_version)
    if stored.released_version == stored.spec_version:
        service.released_version = service.spec_version
    return True


def is_same_release(view: View, service: Service, a: Revision, b: Revision) -> bool:
    """Return whether only restarts and rotations lie between two revisions of a service."""
    copies = deepcopy(a), deepcopy(b)
    for revision in copies if service.stack_id else ():
        for table, reference in following_references(revision.spec.task):
            versions = view.table(table).by("family", reference.name)
            if all(row.standalone or row.stack_id != service.stack_id for row in versions):
                reference.ClearField("id")
    return is_same_version(*copies)


def _can_be_rolled_back(view: View, service: Service) -> bool:
    rules = rules_of(service.spec)
    if rules.is_docker or not rules.reverts_failures:
        return False
    if is_restored(service) or is_job(service) or runs_to_completion(service):
        return False
    if service.proven_version:
        return service.proven_version < service.spec_version
    revisions = view.stack_revisions.by("stack_id", service.stack_id)
    return any(has_changed(row, service.spec.name, service.spec_version) for row in revisions)


def _renumber(tx: Transaction, stored: Service, version: int) -> None:
    """Let the stack's revisions that have a service's current version refer to another number."""
    if version == stored.spec_version:
        return
    for row in tx.view.stack_revisions.by("stack_id", stored.stack_id):
        has_version = row.spec_versions.get(stored.spec.name) == stored.spec_version
        if has_version and row.created_at_ms >= stored.created_at_ms:
            with tx.stack_revisions.edit(row.id) as revision:
                revision.spec_versions[stored.spec.name] = version


def restarted_revision(view: View, service: Service) -> Revision | None:
    """Return the unproven revision without a flaw that a service's current version restarts."""
    current = current_revision(view, service)
    if current is None:
        return None
    for row in sorted(view.revisions.by("service_id", service.id), key=lambda row: -row.number):
        verdict = row.verdict
        if verdict.spec_version <= service.proven_version:
            break
        if not is_same_release(view, service, row, current):
            break
        is_earlier = verdict.spec_version < service.spec_version
        if is_earlier and verdict.outcome == REVISION_OUTCOME_SUCCEEDED:
            return row
    return None


def revision_before_bad_rotation(view: View, service: Service, failed: Verdict) -> Revision | None:
    """Return the revision before a rotation, if it did not have the flaw that has shown since.

    If it gave the same 5xx responses, its own verdict has been revoked.
    """
    earlier, current = restarted_revision(view, service), current_revision(view, service)
    if earlier is None or current is None or is_same_version(earlier, current):
        return None
    ran_ms = start_of(current) - start_of(earlier)
    return earlier if ran_ms > 2 * failed.crashed_after_ms else None


def prove_restarted(tx: Transaction, service_id: str, revision: Revision) -> None:
    """Undo `continue_probation`, so that a failed restart does not fail the release."""
    with tx.services.edit(service_id) as service:
        service.proven_revision = revision.number
        service.proven_version = revision.verdict.spec_version
        _renumber(tx, service, service.proven_version)
        service.released_version = min(service.released_version, service.proven_version)
