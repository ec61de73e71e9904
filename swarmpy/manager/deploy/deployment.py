"""The one path of every deployment: a file, some of its services, a rollback or a Git commit.

`resolve` asks the nodes and returns an intent. `plan` writes its changes to a transaction and
reports their findings. `commit` runs `plan` in a write, which the origin can refuse.
"""

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from typing import Any, Protocol

from swarmpy.core.allocator.gateways import settle_gateways
from swarmpy.core.findings.catalogue.rollout import KUBERNETES_OBJECT_REPLACED
from swarmpy.core.findings.catalogue.traffic import POLICY_REMOVED
from swarmpy.core.findings.consent import Consent, in_request
from swarmpy.core.findings.finding import merged
from swarmpy.core.findings.policy import (
    NOTHING,
    unsilenced,
)
from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.network.own_names import stack_dns_names
from swarmpy.core.stack.consent import deployment_consent
from swarmpy.core.stack.image_choice import with_digests
from swarmpy.core.stack.manual_changes import undone_scales, with_suspensions
from swarmpy.core.stack.masking import add_masked_fields
from swarmpy.core.stack.origin import running_revision, validate_origin
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.reruns import Reruns
from swarmpy.core.storage.binds.plan import BindPlan, without_node_ids
from swarmpy.core.storage.policy_changes import Expiry
from swarmpy.core.storage.survey import Survey
from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import NotFound, PermissionDenied, StateConflict
from swarmpy.manager.api.workloads.cron_jobs import pin_cron_jobs
from swarmpy.manager.api.workloads.stop import keep_stopped, start_deployed
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.consent import require_consent
from swarmpy.manager.context import ManagerContext, WriteGuard
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.deploy.earlier_data import withheld_data
from swarmpy.manager.deploy.history import stack_revisions
from swarmpy.manager.deploy.history.route_versions import route_changes
from swarmpy.manager.deploy.history.service_revisions import verdict_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.deploy.node_images import kept_digests, node_digests
from swarmpy.manager.deploy.request_kinds import WholeFile, kind_of
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.manager.deploy.stack_preview import (
    forecast_tasks,
    may_change_order,
    plan_storage,
    preview_data,
    record_colocation,
    requested,
)
from swarmpy.manager.deploy.stack_warnings import (
    broken_calls,
    check_migrations,
    check_secrets,
    concurrent_deployment,
    encrypted_values,
    failure_actions,
    hidden_ipv6_clients,
    immediate_removals,
    lost_hosts,
    lost_protection,
    missing_trusted_proxy,
    released_hosts,
    shared_hosts,
)
from swarmpy.manager.deploy.upgrade_point import (
    make_point,
    may_need_point,
    plan_point,
    record_point,
)
from swarmpy.manager.kubernetes.permissions import acting_as
from swarmpy.manager.queries.confirmations import confirmations
from swarmpy.manager.queries.networks import gateway_state
from swarmpy.manager.queries.private_routes import closed_routes
from swarmpy.manager.queries.stack_ownership import (
    declared_objects,
    from_kubernetes,
    listed_in,
)
from swarmpy.manager.queries.stack_state import Pruning, deployment_pruning
from swarmpy.manager.queries.stack_variables import values_to_hide, warn_of_stored_values
from swarmpy.manager.storage.backups.expiry import expiring_snapshots
from swarmpy.manager.storage.backups.scheduler import LeaderBackups
from swarmpy.manager.storage.backups.stack_policy import (
    check_new_coverage,
    copy_setting,
    record_setting,
)
from swarmpy.manager.storage.binds import (
    create_paths,
    record_directories,
)
from swarmpy.manager.storage.recovery.migrations import undone_migration
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    ObjectName,
    StackChange,
)
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import DroppedObjects, Stack, StackRevision
from swarmpy.pb.restore_points_pb2 import RestorePoint
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import reported_to, warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class Origin(WriteGuard, Protocol):
    """Who asked for a deployment. It collects the findings, and accepts or refuses them."""

    findings: list[Finding]
    silence: Sequence[str]
    """The codes that the deployed file or revision silences. `plan` sets them."""
    starts_stopped_services: bool


@dataclass(slots=True)
class ApiCall:
    """Implements Origin for a client's request."""

    ctx: ManagerContext
    request: DeployStackRequest
    findings: list[Finding] = field(default_factory=list)
    silence: Sequence[str] = ()
    starts_stopped_services: bool = True
    consent: Consent = field(default_factory=Consent)

    def record(self, tx: Transaction, result: DeployStackResponse) -> None:
        """Store nothing, because the stack's revision is the only record."""
        request = self.request
        revisions = releases_of(tx.view, result.stack.id)
        self.consent = deployment_consent(request, revisions, result.fail_on)
        if request.dry_run:
            self.findings += confirmations(tx, request, self.ctx.git_backend)

    def confirm(self) -> None:
        if not self.request.dry_run:
            require_consent(self.consent, unsilenced(self.findings, self.silence))


@dataclass(frozen=True, slots=True)
class Intent:
    """A request, and what had to be found out for it outside the transaction."""

    kind: WholeFile
    origin: Origin
    survey: Survey
    binds: BindPlan | None
    check_index: int
    expiring: dict[str, Expiry]
    node_digests: Mapping[str, str]
    point: RestorePoint | None = None
    """The restore point that was made for this deployment."""

    @property
    def request(self) -> DeployStackRequest:
        return self.kind.request

    def report(self, finding: Finding) -> None:
        """Pass a finding to the origin, unless it is about a directory that no task has written."""
        if self.binds is None or finding.facts.get("previous") not in self.binds.unwritten:
            self.origin.findings.append(in_request(finding, self.request))


async def deploy(
    ctx: ManagerContext,
    broker: StorageBroker | None,
    request: DeployStackRequest,
    origin: Origin,
    backups: Callable[[], LeaderBackups] | None = None,
) -> DeployStackResponse:
    """Without the leader's `broker`, no node is asked, and bind mounts stay as they are."""
    with reported_to(lambda one: origin.findings.append(in_request(one, request))):
        intent = await resolve(ctx, broker, request, origin)
        if request.applies_variables:
            await _check_as_author(ctx, intent)
        if backups is not None and await _needs_restore_point(ctx, intent):
            point = await make_point(backups(), request.spec.name)
            # What the nodes have reported may be outdated by now.
            intent = replace(await resolve(ctx, broker, request, origin), point=point)
    with reported_to(intent.report):
        if request.dry_run:
            response = await ctx.dry_run(partial(plan, ctx, intent), origin)
        else:
            response = await commit(ctx, broker, intent)
    response.findings.extend(merged(unsilenced(origin.findings, origin.silence)))
    response.has_findings = response.planned_binds = response.knows_accept = True
    response.kept_content = bool(request.keep_content)
    return response


async def _check_as_author(ctx: ManagerContext, intent: Intent) -> None:
    """Raise PermissionDenied if the author of the stored text may not make these changes.

    The caller has not seen that text, and may have more permissions.
    """
    request, view = intent.request, ctx.store.view
    stacks = view.stacks.by("name", request.spec.name)
    revisions = [row for one in stacks for row in releases_of(view, one.id)]
    author = stack_revisions.source_author(request, revisions)
    if not author.user:
        return
    try:
        with acting_as(author, None), reported_to(lambda _repeated: None):
            await ctx.dry_run(partial(plan, ctx, intent))
    except PermissionDenied as error:
        raise PermissionDenied(
            f"the Compose file of {request.spec.name} is from {author.user}, so applying its "
            f"variables needs that user's permissions too: {error.message}",
            remedy="review the file and the variables, and run swarmpy stack deploy in a checkout",
        ) from None


async def _needs_restore_point(ctx: ManagerContext, intent: Intent) -> bool:
    """Raises as the commit would, so a deployment that is refused pauses nothing."""
    if not may_need_point(ctx.store.view, intent.request):
        return False
    with reported_to(intent.report):
        planned = await ctx.dry_run(partial(plan, ctx, intent), intent.origin)
    return planned.needs_restore_point


async def resolve(
    ctx: ManagerContext,
    broker: StorageBroker | None,
    request: DeployStackRequest,
    origin: Origin,
    kind: WholeFile | None = None,
) -> Intent:
    """`kind` replaces the one that follows from the request."""
    validate_origin(request.origin)
    kind = kind or kind_of(request)
    own = kind.request
    survey = Survey()
    binds = None
    digests: dict[str, str] = {}
    check_index = request.check_index
    if broker is not None:
        binds, check_index = await plan_storage(ctx, broker, kind, survey)
        spec = own.spec if binds is None else binds.spec
        digests = await node_digests(ctx.store.view, broker, own, spec, survey)
        if kind.sets_backups:
            await check_new_coverage(ctx.store.view, broker, binds or BindPlan(own.spec))
    digests |= kept_digests(ctx.store.view, own)
    expiring = await expiring_snapshots(ctx, own.spec)
    return Intent(kind, origin, survey, binds, check_index, expiring, digests)


def plan(ctx: ManagerContext, intent: Intent, tx: Transaction) -> DeployStackResponse:
    request, binds = intent.request, intent.binds
    spec, digests = _stack_spec(tx.view, intent)
    intent.origin.silence = spec.silence
    changes = StackChanges(ctx, tx, request.reason, expiring=intent.expiring)
    stack = changes.ensure_stack(spec.name)
    index = stack_revisions.index(tx.view, stack.id)
    _check_index(spec.name, index, intent.check_index)
    recorded, spec = intent.kind.with_later_changes(tx.view, stack.id, spec)
    planned = _apply(changes, stack, spec, digests, intent)
    for finding in withheld_data(tx, stack, binds):
        warn(finding)
    is_changed = any(one.action != "unchanged" for one in planned.changes)
    if is_changed:
        warn_of_stored_values(tx.view, request, ctx.git_backend)
    if intent.point is not None:
        record_point(tx, intent.point)
    recorded = recorded if binds is None else without_node_ids(recorded)
    number = stack_revisions.record(ctx, tx, stack, recorded, planned, request)
    apply_actions(tx, route_changes(tx, stack.id), ctx.ids, ctx.now_ms)
    record_directories(tx, spec.name, binds, planned.remove_services)
    planned_binds = replace(binds, spec=spec) if binds else BindPlan(spec)
    record_setting(tx, stack, planned_binds, ctx.now_ms, may_add=intent.kind.sets_backups)
    fail_on = _record_fail_on(tx, stack, request)
    if not request.revision:
        _record_names(tx, stack, spec, intent.kind.file or spec)
    preview = preview_data(tx, spec, intent.survey)
    intent.kind.check_rest(tx.view, stack.id, spec, digests, preview)
    for finding in (*(binds.findings if binds else ()), *preview.findings()):
        warn(finding)
    stack = record_colocation(tx, stack.id, spec, preview)
    is_needed = request.dry_run or may_change_order(planned)
    forecasts = forecast_tasks(tx, stack, planned, preview, ctx.now_ms) if is_needed else []
    revisions = releases_of(tx.view, stack.id)
    add_masked_fields(planned.changes, values_to_hide(tx.view, spec.name, ctx.git_backend))
    return DeployStackResponse(
        stack=stack,
        changes=planned.changes,
        index=index,
        forecasts=forecasts if request.dry_run else (),
        revision=number,
        node_digests=intent.node_digests,
        needs_restore_point=plan_point(tx, request, spec, planned),
        fail_on=fail_on,
        base_revision=revisions[-1].number if revisions else 0,
        running=_running(revisions),
    )


async def commit(
    ctx: ManagerContext, broker: StorageBroker | None, intent: Intent
) -> DeployStackResponse:
    decide = partial(plan, ctx, intent)
    if intent.binds is not None and intent.binds.create and broker is not None:
        await ctx.dry_run(decide, intent.origin)  # a deployment that is refused creates nothing
        await create_paths(ctx.store.view, broker, intent.binds)
    response = await ctx.write(decide, intent.origin)
    view = ctx.store.view
    stack = view.stacks.resolve(response.stack.name)
    response.stack.CopyFrom(stack)
    response.deployed_at_ms = ctx.now_ms
    index_before, response.index = response.index, stack_revisions.index(view, stack.id)
    response.awaited_volumes.update(stack_revisions.awaited_volumes(view, stack.id))
    names = {change.name for change in response.changes if _is_kept_service(change)}
    response.services.extend(
        row
        for row in view.services.by("stack_id", stack.id)
        if row.spec.name in names and not (row.removing or row.standalone)
    )
    if response.index == index_before:  # without a commit, nothing confirmed the leadership
        await ctx.read()
    return response


def _record_fail_on(tx: Transaction, stack: Stack, request: DeployStackRequest) -> list[str]:
    """Store the file's `fail_on`, and return what this deployment must not have.

    The stored setting applies too, because the wrong file is one of the mistakes that it prevents.
    """
    if request.revision:
        return []
    declared = [value for value in request.spec.fail_on if value != NOTHING]
    both = sorted({*stack.fail_on, *declared})
    if request.spec.fail_on:
        with tx.stacks.edit(stack.id) as edited:
            edited.fail_on[:] = declared
    return [] if request.fail_on or request.overrides_fail_on else both


def _record_names(tx: Transaction, stack: Stack, spec: StackSpec, file: StackSpec) -> None:
    """Store the DNS names that a file declares. `spec` has those of its services that run."""
    deployed = stack_dns_names(spec)
    with tx.stacks.edit(stack.id) as edited:
        edited.deployed_names[:] = sorted(deployed)
        edited.undeployed_names[:] = sorted(
            {*stack_dns_names(file), *spec.inactive_names} - deployed
        )


def _running(revisions: Sequence[StackRevision]) -> StackRevision | None:
    if (row := running_revision(revisions)) is None:
        return None
    return StackRevision(number=row.number, origin=row.origin, deployed_by=row.deployed_by)


def _stack_spec(view: View, intent: Intent) -> tuple[StackSpec, dict[str, str]]:
    """Return the whole stack after the deployment, and its digests. Raises InvalidInput."""
    request = intent.request
    spec, digests = requested(view, intent.kind)
    if intent.binds is not None:
        spec = intent.kind.refreshed(view, intent.binds.spec)
    if request.keep_content:
        spec = _with_deployed_content(view, spec, request.keep_content)
    if not intent.kind.sets_backups:
        file = intent.kind.file or request.spec
        copy_setting(next(iter(view.stacks.by("name", spec.name)), file), spec)
    spec = intent.kind.with_current_settings(view, spec)
    validate_stack(spec)
    spec, findings = settle_gateways(spec, gateway_state(view))
    for finding in findings:
        warn(finding)
    return spec, with_digests(digests, intent.node_digests)


def _with_deployed_content(view: View, spec: StackSpec, kept: Sequence[ObjectName]) -> StackSpec:
    """Return a copy of `spec` whose `kept` configs and secrets have their newest stored content.

    Raises:
        NotFound: the spec or the deployed stack does not have one of them.
    """
    filled = StackSpec()
    filled.CopyFrom(spec)
    stack_ids = {row.id for row in view.stacks.by("name", spec.name)}
    files: dict[tuple[str, str], Any] = {("config", item.name): item for item in filled.configs}
    files |= {("secret", item.name): item for item in filled.secrets}
    for item in kept:
        file = files.get((item.kind, item.name))
        versions = [] if file is None else view.table(f"{item.kind}s").by("family", item.name)
        newest = newest_of(row for row in versions if row.stack_id in stack_ids)
        if file is None or newest is None:
            raise NotFound(
                f"stack {spec.name!r} has no {item.kind} {item.name!r} whose content could be kept",
                remedy="deploy it with its content",
            )
        file.data = newest.spec.data
        file.entries.clear()
        file.entries.update(newest.spec.entries)
    return filled


def _apply(
    changes: StackChanges,
    stack: Stack,
    whole: StackSpec,
    digests: Mapping[str, str],
    intent: Intent,
) -> StackPlan:
    """Write a deployment's changes, and report their findings, except those of mounts."""
    tx, view = changes.tx, changes.tx.view
    request, kind = intent.request, intent.kind
    revisions = releases_of(view, stack.id)
    previous = revisions[-1].spec if revisions else StackSpec()
    spec, pruning = kind.scope(view, stack.id, whole, _take_ownership(tx, stack, whole, previous))
    warnings = [
        *check_secrets(view, request, stack.id),
        *encrypted_values(request),
        *undone_scales(spec, previous, view.services.by("stack_id", stack.id)),
    ]
    planned = changes.apply(
        with_suspensions(spec, previous, view.cron_jobs.by("stack_id", stack.id)),
        stack.id,
        pruning,
        digests,
        is_rollback=kind.has_run_migrations(view, stack.id),
        reruns=Reruns(
            partial(verdict_of, view), request.take_over, partial(undone_migration, view)
        ),
        defer_removal=not request.remove_now,
    )
    kind.mark_released(tx, stack.id)
    planned = pin_cron_jobs(tx, planned, digests)
    planned = kind.with_dependencies(view, stack.id, spec, planned)
    if kind.starts_stopped_services and intent.origin.starts_stopped_services:
        start_deployed(tx, planned, stack.id, changes.ctx.now_ms)
    else:
        keep_stopped(tx, stack.id)
    planned = kind.with_effects(tx, stack.id, spec, whole, planned)
    for finding in (
        *warnings,
        *check_migrations(view, request, stack.id, planned, changes.ctx.now_ms),
        *shared_hosts(tx, spec, stack.id, changes.ctx.now_ms),
        *released_hosts(tx, stack.id),
        *lost_hosts(tx, whole, stack.id),
        *lost_protection(tx, previous, stack.id),
        *closed_routes(view, whole, stack.id),
        *(POLICY_REMOVED(row.spec.name) for row in tx.network_policies.removed()),
        *missing_trusted_proxy(view, spec),
        *concurrent_deployment(request, revisions, planned),
        *broken_calls(view, planned),
        *failure_actions(whole, planned),
        *(() if request.remove_now else immediate_removals(request, planned)),
        *hidden_ipv6_clients(view, planned),
    ):
        warn(finding)
    return planned


def _take_ownership(tx: Transaction, stack: Stack, spec: StackSpec, previous: StackSpec) -> Pruning:
    """Record that `spec` now defines the stack, and return what its deployment removes."""
    declared, listed = declared_objects(tx.view, stack), listed_in(spec)
    for kind, name in sorted(from_kubernetes(tx.view, listed - declared.keys())):
        warn(KUBERNETES_OBJECT_REPLACED(name, kind=kind))
    may_remove = deployment_pruning(tx.view, stack.id, spec, previous).accepts
    dropped = {key for key in declared.keys() - listed if may_remove(*key)}
    ids = sorted(row_id for key in dropped for row_id in declared[key])
    with tx.stacks.edit(stack.id) as edited:
        edited.source = spec.source
        edited.dropped.CopyFrom(DroppedObjects(ids=ids))
    return Pruning(lambda kind, name: (kind, name) in dropped)


def _is_kept_service(change: StackChange) -> bool:
    return change.kind == "service" and change.action != "removed"


def _check_index(name: str, index: int, expected: int) -> None:
    """Raise StateConflict if the stack's index is not the expected one. An expected index of 0
    matches any.
    """
    if expected not in {0, index}:
        raise StateConflict(
            f"stack {name!r} has changed: its index is {index}, expected {expected}",
            remedy="plan again: swarmpy stack plan",
            fields={"index": str(index)},
        )
