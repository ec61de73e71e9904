"""Deploys the revision of a restore as `stack rollback` does, with no automatic way back."""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from swarmpy.core.model.events import format_utc_time
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.release.history import (
    as_shown,
    is_good,
    is_same_deployment,
    release_at,
    releases_in,
)
from swarmpy.core.stack.origin import running_revision
from swarmpy.core.storage.stack_restore.access import with_current_access
from swarmpy.manager.auth.admission import ACTOR
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy import deployment
from swarmpy.manager.deploy.history.records import can_record, next_record, objects_of
from swarmpy.manager.deploy.history.stored import (
    add_revision,
    releases_of,
    revisions_after,
    revisions_of,
)
from swarmpy.manager.deploy.request_kinds import StoredRevision
from swarmpy.pb.control_pb2 import DeployStackRequest, DeployStackResponse
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import (
    REVISION_KIND_RESTORE,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    REVISION_OUTCOME_UNKNOWN,
    Service,
    Stack,
    StackRevision,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.stack_restore_pb2 import StackRestore
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

Commit = Callable[[Transaction], None]
"""Adds to the transaction of the deployment."""


class _RestoredRevision(StoredRevision):
    def __init__(self, request: DeployStackRequest, returned: Mapping[str, int]) -> None:
        super().__init__(request)
        self.returned = returned

    def with_current_settings(self, view: View, spec: StackSpec) -> StackSpec:
        stack_id = view.stacks.resolve(spec.name).id
        newest = releases_of(view, stack_id)[-1]
        rows = view.services.by("stack_id", stack_id)
        services = {row.spec.name: row.spec for row in rows if not row.removing}
        routes = view.routes.by("stack_id", stack_id)
        spec, findings = with_current_access(spec, newest.spec, routes, services)
        for name in sorted({row.spec.tls.secret for row in routes} - {""}):
            _keep_certificate(view, stack_id, spec, name)
        for finding in findings:
            warn(finding)
        return spec

    def has_run_migrations(self, view: View, stack_id: str) -> bool:
        """A migration that has failed or was still running must not keep the others waiting."""
        if self.returned or super().has_run_migrations(view, stack_id):
            return True
        revisions = revisions_of(view, stack_id)
        release = release_at(revisions, self.request.revision)
        return release is not None and is_good(as_shown(release, revisions))


def _keep_certificate(view: View, stack_id: str, spec: StackSpec, name: str) -> None:
    """Give a route's secret the content that it has now. The earlier one may have expired."""
    current = newest_of(row for row in view.secrets.by("family", name) if row.stack_id == stack_id)
    if current is None or current.standalone or all(x.tls.secret != name for x in spec.routes):
        return
    declared = next((one for one in spec.secrets if one.name == name), None)
    secret = spec.secrets.add(name=name) if declared is None else declared
    secret.data = current.spec.data
    secret.entries.clear()
    secret.entries.update(current.spec.entries)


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
        reason=_reason(stack, restore),
        remove_now=True,
        take_over=True,
        reads_outcome=True,
    )
    kind = _RestoredRevision(request, restore.returned)
    return await deployment.resolve(ctx, broker, request, _Restore(commit), kind)


def _reason(stack: Stack, restore: StackRestore) -> str:
    if restore.revision:
        numbers = sorted({restore.revision, *restore.returned.values()})
        own = "their" if restore.returned else "its"
        return f"restored {' and '.join(map(str, numbers))} with {own} data"
    source = "" if restore.source == stack.name else f" of {restore.source}"
    return f"restored the data{source} from {format_utc_time(restore.at_ms)}"


def close_history(ctx: ManagerContext, tx: Transaction, stack: Stack) -> None:
    """Record a restore, and keep rollbacks and Git from returning to what ran on the old data."""
    for row in tx.view.services.by("stack_id", stack.id):
        if not (row.removing or row.cron_job_id):
            with tx.services.edit(row.id) as service:
                _close_service_history(tx, service)
    releases = releases_in(revisions_after(tx, stack.id))
    if not releases:
        return
    newest = releases[-1]
    is_deployed = tx.view.stack_revisions.find(newest.id) is None
    with tx.stack_revisions.edit(newest.id) as revision:
        revision.has_restored_data = True
        if not revision.rollback.restored:  # otherwise its report says what runs
            revision.ClearField("rollback")
        if is_deployed:
            revision.kind = REVISION_KIND_RESTORE
            revision.stopped_names[:] = objects_of(tx, stack.id).stopped_names(revision.spec)
        if is_deployed and stack.restore.returned:
            _set_origin(revision, [x for x in releases if x.number <= stack.restore.revision])
    _mark_undone(tx, releases, stack.restore.revision or newest.number)
    if not is_deployed and can_record(tx.view, ctx.node_id):
        record = next_record(tx, stack.id)
        assert record is not None, "the stack has a history"
        record.id, record.kind = ctx.ids.new_id(), REVISION_KIND_RESTORE
        record.reason, record.deployed_by = _reason(stack, stack.restore), ACTOR.get()
        add_revision(tx, record)


def _mark_undone(tx: Transaction, releases: Sequence[StackRevision], restored: int) -> None:
    """Mark the releases between the restored revision and the restore's own."""
    earlier = [row for row in releases if row.number <= restored]
    for later in releases[len(earlier) : -1]:
        if not (earlier and is_same_deployment(later, earlier[-1])):
            with tx.stack_revisions.edit(later.id) as revision:
                revision.rolled_back = True


def _set_origin(revision: StackRevision, earlier: Sequence[StackRevision]) -> None:
    """A partly rolled back release counts as the checkout that it had returned to."""
    running = running_revision(earlier)
    revision.ClearField("origin")
    if running is not None:
        revision.origin.CopyFrom(running.origin)
        revision.origin.ClearField("user")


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
