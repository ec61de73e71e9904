"""Deploys the revision of a restore as `stack rollback` does, with no automatic way back."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, field, replace

from swarmpy.core.stack.history import is_same_deployment
from swarmpy.core.storage.stack_restore.access import with_current_access
from swarmpy.manager.api.stack import deployment
from swarmpy.manager.api.stack.request_kinds import StoredRevision
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.history.stack_revisions import revisions_of
from swarmpy.pb.control_pb2 import DeployStackRequest, DeployStackResponse
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    REVISION_OUTCOME_UNKNOWN,
    Service,
    Stack,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.stack_restore_pb2 import StackRestore
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

Commit = Callable[[Transaction], None]
"""Adds to the transaction of the deployment."""


class _RestoredRevision(StoredRevision):
    def with_current_settings(self, view: View, spec: StackSpec) -> StackSpec:
        stack_id = view.stacks.resolve(spec.name).id
        newest = revisions_of(view, stack_id)[-1]
        return with_current_access(spec, newest.spec, view.routes.by("stack_id", stack_id))


@dataclass(slots=True)
class _Restore:
    """Implements Origin."""

    commit: Commit | None
    findings: list[Finding] = field(default_factory=list)
    silence: Sequence[str] = ()
    starts_stopped_services: bool = False

    def record(self, tx: Transaction, result: DeployStackResponse) -> None:
        if self.commit is not None:
            self.commit(tx)

    def confirm(self) -> None:
        """The user has accepted the plan."""


async def resolve_revision(
    ctx: ManagerContext,
    broker: StorageBroker,
    stack: Stack,
    restore: StackRestore,
    commit: Commit | None = None,
) -> deployment.Intent:
    """Return the deployment of `restore.revision`. Without `commit`, it is for a dry run."""
    request = DeployStackRequest(
        spec=StackSpec(name=stack.name),
        revision=restore.revision,
        reason=f"restored {restore.revision} with its data",
        remove_now=True,
        take_over=True,
        reads_outcome=True,
    )
    intent = await deployment.resolve(ctx, broker, request, _Restore(commit))
    return replace(intent, kind=_RestoredRevision(request))


def close_history(tx: Transaction, stack: Stack) -> None:
    """Keep rollbacks and Git from returning to what ran on the data that a restore replaces."""
    for row in tx.view.services.by("stack_id", stack.id):
        if not (row.removing or row.cron_job_id):
            with tx.services.edit(row.id) as service:
                _close_service_history(tx, service)
    revisions = {row.number: row for row in revisions_of(tx.view, stack.id)}
    revisions.update((row.number, row) for _, row in tx.stack_revisions.written())
    if not revisions:
        return
    newest = revisions[max(revisions)]
    with tx.stack_revisions.edit(newest.id) as revision:
        revision.has_restored_data = True
        if not revision.rollback.restored:  # otherwise its report says what runs
            revision.ClearField("rollback")
    target = revisions.get(stack.restore.revision, newest)
    for number, later in revisions.items():
        is_undone = target.number < number < newest.number and not is_same_deployment(later, target)
        if is_undone and tx.stack_revisions.find(later.id):
            with tx.stack_revisions.edit(later.id) as revision:
                revision.rolled_back = True


def _close_service_history(tx: Transaction, service: Service) -> None:
    """Make the current version the only one that counts as having worked on the service's data."""
    service.proven_revision = service.revision
    service.proven_version = service.spec_version
    service.ClearField("previous_spec")
    service.ClearField("previous_image_digests")
    for stored in tx.view.revisions.by("service_id", service.id):
        row = tx.revisions.find(stored.id)
        if row is None or row.verdict.spec_version == service.spec_version:
            continue
        if row.verdict.outcome in {REVISION_OUTCOME_SUCCEEDED, REVISION_OUTCOME_UNKNOWN}:
            with tx.revisions.edit(row.id) as revision:
                revision.verdict.outcome = REVISION_OUTCOME_SUPERSEDED
