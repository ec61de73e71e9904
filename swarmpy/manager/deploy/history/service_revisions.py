"""Records the revision history of services, with their verdicts."""

from swarmpy.core.container.images import digests_for, restored_pins, set_pins
from swarmpy.core.findings.causes import cause_of
from swarmpy.core.model.service import keep_unhealthy_policy, with_current_scale
from swarmpy.manager.auth.admission import ACTOR
from swarmpy.manager.queries.image_pins import digests_of_revision
from swarmpy.manager.storage.passwords import keep_passwords
from swarmpy.pb.causes_pb2 import CAUSE_MANUAL_ROLLBACK
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    ROLLOUT_STATE_ROLLING_BACK,
    Revision,
    Service,
    Verdict,
)
from swarmpy.pb.specs_pb2 import TaskSpec
from swarmpy.store.ids import IdSource
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

REVISIONS_KEPT = 10
"""Past revisions to keep in addition to the current one, unless the spec sets another number.

Each one stores a copy of the spec on every manager.
"""
MAX_MONITOR_MS = 120_000
"""The longest that a deployment watches a spec which has crashed before."""


def revert_to_revision(
    tx: Transaction, service: Service, number: int, reason: str, ids: IdSource
) -> None:
    """Restore a revision's spec, keeping the current replica count and database passwords.

    `service` must be an object that this transaction writes.
    """
    rows = tx.view.revisions.by("service_id", service.id)
    spec = next(row.spec for row in rows if row.number == number)
    pins = restored_pins(service, spec, digests_of_revision(tx.view, service, spec, number))
    restored = with_current_scale(service, spec)
    keep_unhealthy_policy(restored, service)
    keep_passwords(tx.view, service, restored)
    service.spec.CopyFrom(restored)
    service.ClearField("previous_spec")
    service.ClearField("previous_image_digests")
    service.spec_version += 1
    set_pins(service, pins)
    service.ports_allocated = False
    record_revision(tx, service, reason, ids)
    service.proven_revision = service.revision
    service.proven_version = service.restored_version = service.spec_version


def record_revision(tx: Transaction, service: Service, reason: str, ids: IdSource) -> None:
    """Record the service's current spec as a new revision, and delete old revisions.

    `service` must be an object that this transaction writes.
    """
    verdict = _next_verdict(tx, service)
    service.revision += 1
    tx.revisions.create(
        Revision(
            id=ids.new_id(),
            service_id=service.id,
            number=service.revision,
            spec=service.spec,
            reason=reason,
            deployed_by=ACTOR.get(),
            image_digests=digests_for(service),
            verdict=verdict,
        )
    )
    has_limit = service.spec.HasField("revisions_kept")
    kept = service.spec.revisions_kept if has_limit else REVISIONS_KEPT
    for row in tx.view.revisions.by("service_id", service.id):
        is_old = row.number < service.revision - kept and row.number != service.proven_revision
        if is_old and tx.revisions.find(row.id):  # a transaction can record several revisions
            tx.revisions.delete(row.id)


def current_revision(view: View, service: Service) -> Revision | None:
    """Return a service's newest revision. The runs of cron jobs and one-off tasks have none."""
    rows = view.revisions.by("service_id", service.id)
    return next((row for row in rows if row.number == service.revision), None)


def verdict_of(view: View, service: Service) -> Verdict:
    """Return the verdict of a service's current version. It is empty if none is stored."""
    return (current_revision(view, service) or Revision()).verdict


def store_verdict(tx: Transaction, service_id: str, verdict: Verdict) -> None:
    """Write a verdict to the revisions of its version, except earlier attempts that have failed."""
    rows = tx.view.revisions.by("service_id", service_id)
    newest = max(row.number for row in rows)
    for row in rows:
        is_attempt = row.number < newest and row.verdict.outcome == REVISION_OUTCOME_FAILED
        is_kept = tx.revisions.find(row.id) is not None
        if row.verdict.spec_version == verdict.spec_version and is_kept and not is_attempt:
            with tx.revisions.edit(row.id) as edited:
                edited.verdict.CopyFrom(verdict)


def reopen_verdict(tx: Transaction, service: Service, now_ms: int) -> None:
    """Judge a version again that has failed."""
    if verdict_of(tx.view, service).outcome == REVISION_OUTCOME_FAILED:
        verdict = _new_verdict(tx.view, service)
        verdict.since_ms = now_ms
        store_verdict(tx, service.id, verdict)


def _next_verdict(tx: Transaction, service: Service) -> Verdict:
    """Return the verdict for the next revision, and close that of a version which it replaces."""
    stored = current_revision(tx.view, service)
    last = None if stored is None else tx.revisions.find(stored.id)
    if stored is None or last is None:
        return _new_verdict(tx.view, service)
    verdict = Verdict()
    verdict.CopyFrom(last.verdict)
    if tx.view.services.get(service.id).spec_version == service.spec_version:
        verdict.since_ms = verdict.since_ms or stored.created_at_ms
        is_failed = verdict.outcome == REVISION_OUTCOME_FAILED
        return _new_verdict(tx.view, service) if is_failed else verdict
    is_in_doubt = verdict.outcome == REVISION_OUTCOME_SUCCEEDED and verdict.crashes
    if verdict.outcome == REVISION_OUTCOME_IN_PROGRESS or is_in_doubt:
        _close_verdict(verdict, service)
        store_verdict(tx, service.id, verdict)
    return _new_verdict(tx.view, service)


def _close_verdict(verdict: Verdict, service: Service) -> None:
    """Give an undecided version the outcome that follows from how the service has left it."""
    rollout = service.rollout
    if rollout.state == ROLLOUT_STATE_ROLLING_BACK and cause_of(rollout) != CAUSE_MANUAL_ROLLBACK:
        verdict.outcome, verdict.message = REVISION_OUTCOME_FAILED, rollout.message
    elif service.proven_version == verdict.spec_version:
        verdict.outcome = REVISION_OUTCOME_SUCCEEDED
    else:
        verdict.outcome = REVISION_OUTCOME_SUPERSEDED
        verdict.message = f"{service.spec.name} had crashed" if verdict.crashes else ""


def _new_verdict(view: View, service: Service) -> Verdict:
    return Verdict(
        outcome=REVISION_OUTCOME_IN_PROGRESS,
        spec_version=service.spec_version,
        monitor_ms=_monitor_after_crashes_ms(view, service),
    )


def _monitor_after_crashes_ms(view: View, service: Service) -> int:
    """Return how long a spec that has crashed before must stay up: half as long again. Else 0."""
    rows = sorted(view.revisions.by("service_id", service.id), key=lambda row: -row.number)
    if not any(row.verdict.crashed_after_ms for row in rows):
        return 0
    last = next((row.verdict for row in rows if _has_same_task(row, service)), None)
    if last is None:
        return 0
    if last.outcome == REVISION_OUTCOME_SUCCEEDED and not last.crashes:
        return 0
    return min(3 * last.crashed_after_ms // 2 or last.monitor_ms, MAX_MONITOR_MS)


def _has_same_task(revision: Revision, service: Service) -> bool:
    """Return whether a revision has the service's task spec and images, apart from restarts."""
    digests, task = digests_for(service), TaskSpec()
    task.CopyFrom(revision.spec.task)
    task.force_update = service.spec.task.force_update
    has_same_images = all(digests.get(x, one) == one for x, one in revision.image_digests.items())
    return has_same_images and task == service.spec.task
