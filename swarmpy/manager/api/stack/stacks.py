"""Handlers for stacks. A manifest is planned and deployed atomically, in one transaction."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any

from swarmpy.core.model.file_versions import newest_of
from swarmpy.core.stack.manual_changes import undone_scales, with_suspensions
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.stack.reruns import Reruns
from swarmpy.core.stack.selection import selected
from swarmpy.core.status.service import ServiceLookup
from swarmpy.core.storage.binds.plan import without_node_ids
from swarmpy.core.storage.survey import Survey
from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import NotFound, StateConflict
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.api.stack import partial_deployment
from swarmpy.manager.api.stack.stack_changes import StackChanges
from swarmpy.manager.api.stack.stack_preview import (
    forecast_tasks,
    may_change_order,
    plan_storage,
    preview_data,
    requested,
)
from swarmpy.manager.api.stack.stack_warnings import (
    broken_calls,
    check_migrations,
    check_secrets,
    encrypted_values,
    hidden_ipv6_clients,
    immediate_removals,
    missing_fallbacks,
    released_hosts,
    shared_hosts,
    unawaited_outcome,
    warn_of_removed_objects,
)
from swarmpy.manager.api.workloads.cron_jobs import pin_cron_jobs
from swarmpy.manager.api.workloads.stop import keep_stopped, start_deployed
from swarmpy.manager.auth.admission import COMMIT_GUARD
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.kubernetes.orphans import retain_claims
from swarmpy.manager.queries import stack_revisions
from swarmpy.manager.queries.git_sources import git_state
from swarmpy.manager.queries.service_revisions import verdict_of
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.manager.queries.stack_ownership import (
    declared_objects,
    from_kubernetes,
    listed_in,
    removed_undeclared,
)
from swarmpy.manager.queries.stack_state import Pruning, deployment_pruning
from swarmpy.manager.storage.anonymous import kept_notes
from swarmpy.manager.storage.backups.expiry import expiring_snapshots
from swarmpy.manager.storage.binds import (
    create_paths,
    record_directories,
    removal_notes,
)
from swarmpy.manager.storage.recovery.migrations import undone_migration
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    GetStackRequest,
    GetStackResponse,
    ListStackRevisionsRequest,
    ListStackRevisionsResponse,
    ListStacksRequest,
    ListStacksResponse,
    ObjectName,
    RemoveStackRequest,
    RemoveStackResponse,
    StackChange,
    StackSummary,
)
from swarmpy.pb.objects_pb2 import DroppedObjects, Stack
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.rpc.call_warnings import Risk, warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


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


class Stacks:
    def __init__(
        self, ctx: ManagerContext, broker: Callable[[], StorageBroker] | None = None
    ) -> None:
        """Without the leader's `broker`, no node is asked, and bind mounts stay as they are."""
        self._ctx = ctx
        self._broker = broker

    async def deploy_stack(self, request: DeployStackRequest) -> DeployStackResponse:
        """Make the stack match a manifest or an earlier revision.

        Objects that only earlier deployments declared are removed.

        Raises:
            InvalidInput: the manifest is invalid, or would empty a secret.
            StateConflict: the stack has changed since the index of the request's plan, or one of
                its migrations is running.
        """
        file, has_kept_content = request.spec, bool(request.keep_content)
        request = partial_deployment.narrowed(request) if request.services else request
        survey, is_commit = Survey(), COMMIT_GUARD.get() is not None
        binds, check_index = (
            (None, request.check_index)
            if self._broker is None
            else await plan_storage(self._ctx, self._broker(), request, survey)
        )
        expiring = await expiring_snapshots(self._ctx, request.spec)

        def decide(tx: Transaction) -> DeployStackResponse:
            spec, digests = requested(tx.view, request)
            spec = spec if binds is None else binds.spec
            part = selected(spec, request.services) if request.services else spec
            if request.services:  # `binds` was planned before this transaction
                spec = partial_deployment.whole_stack(tx.view, part)
            if request.keep_content:
                spec = _with_deployed_content(tx.view, spec, request.keep_content)
            validate_stack(spec)
            changes = StackChanges(self._ctx, tx, request.reason, expiring=expiring)
            stack = changes.ensure_stack(spec.name)
            index = stack_revisions.index(tx.view, stack.id)
            _check_index(spec.name, index, check_index)
            planned, warnings = _apply(changes, stack, spec, digests, request)
            recorded = spec if binds is None else without_node_ids(spec)
            number = stack_revisions.record(self._ctx, tx, stack, recorded, planned, request)
            record_directories(tx, spec.name, binds, planned.remove_services)
            preview = preview_data(tx, spec, survey)
            if request.services:
                partial_deployment.reject_shared_writes(tx.view, file, part, spec)
                warnings[:0] = partial_deployment.data_warnings(preview, file, part)
                partial_deployment.warn_of_earlier_failures(tx.view, stack.id, part, planned)
            notes = list(dict.fromkeys(preview.notes()))
            listed = [
                one.text for one in notes if one.is_news or (one.is_listed and request.dry_run)
            ]
            risks = [
                *(() if binds is None else binds.warnings),
                *(x.text for x in notes if x.is_warning and (is_commit or x.text not in listed)),
            ]
            for text in (*map(Risk, risks), *warnings):
                warn(text)
            is_needed = request.dry_run or may_change_order(planned)
            forecasts = forecast_tasks(tx, planned, preview, self._ctx.now_ms) if is_needed else []
            return DeployStackResponse(
                stack=stack,
                changes=planned.changes,
                index=index,
                forecasts=forecasts if request.dry_run else (),
                volume_notes=listed,
                kept_content=has_kept_content,
                bind_notes=() if binds is None else binds.notes,
                planned_binds=True,
                revision=number,
            )

        if request.dry_run:
            return await self._ctx.dry_run(decide)
        if binds is not None and binds.create and self._broker is not None:
            await self._ctx.dry_run(decide)  # a deployment that is refused creates nothing
            await create_paths(self._ctx.store.view, self._broker(), binds)
        return await self._with_stored_state(await self._ctx.write(decide))

    async def _with_stored_state(self, response: DeployStackResponse) -> DeployStackResponse:
        """Add the committed stack, and the services that its manifest lists."""
        view = self._ctx.store.view
        stack = view.stacks.resolve(response.stack.name)
        response.stack.CopyFrom(stack)
        response.deployed_at_ms = self._ctx.now_ms
        index_before, response.index = response.index, stack_revisions.index(view, stack.id)
        response.awaited_volumes.update(stack_revisions.awaited_volumes(view, stack.id))
        names = {change.name for change in response.changes if _is_kept_service(change)}
        response.services.extend(
            row
            for row in view.services.by("stack_id", stack.id)
            if row.spec.name in names and not (row.removing or row.standalone)
        )
        if response.index == index_before:  # without a commit, nothing confirmed the leadership
            await self._ctx.read()
        return response

    async def list_stack_revisions(
        self, request: ListStackRevisionsRequest
    ) -> ListStackRevisionsResponse:
        view = await self._ctx.read()
        stack = view.stacks.resolve(request.stack)
        return ListStackRevisionsResponse(revisions=stack_revisions.history(view, stack.id))

    async def list_stacks(self, _request: ListStacksRequest) -> ListStacksResponse:
        view = await self._ctx.read()
        lookup = service_lookup(view)
        return ListStacksResponse(stacks=[_summary(view, stack, lookup) for stack in view.stacks])

    async def get_stack(self, request: GetStackRequest) -> GetStackResponse:
        view = await self._ctx.read()
        stack = view.stacks.resolve(request.stack)
        if request.before_removal:
            warn_of_removed_objects(view, stack, keeps_namespace=_keeps_namespace(view, stack))
        services = view.services.by("stack_id", stack.id)
        return GetStackResponse(
            stack=stack,
            services=services,
            tasks=[task for row in services for task in view.tasks.by("service_id", row.id)],
        )

    async def remove_stack(self, request: RemoveStackRequest) -> RemoveStackResponse:
        """Mark a stack for removal. It is deleted once its tasks have stopped. Idempotent."""

        def decide(tx: Transaction) -> RemoveStackResponse:
            found, changes = tx.view.stacks.resolve(request.stack), StackChanges(self._ctx, tx)
            is_kept = _keeps_namespace(tx.view, found)
            (changes.empty if is_kept else changes.remove)(found, volumes=request.volumes)
            warn_of_removed_objects(tx.view, found, keeps_namespace=is_kept)
            if not request.volumes:  # neither the command nor the file asks to delete this data
                for row in removed_undeclared(tx.view, found, "service", keeps_namespace=is_kept):
                    retain_claims(tx, row)
            removed = (row.id for _, row in tx.services.written() if row.removing)
            directories = record_directories(tx, found.name, None, removed)
            return RemoveStackResponse(
                namespace_kept=is_kept,
                bind_notes=removal_notes(tx.view, directories),
                volume_notes=() if request.volumes else kept_notes(tx.view, found.name),
            )

        return await self._ctx.write(decide)


def _keeps_namespace(view: View, stack: Stack) -> bool:
    """Return whether removing a stack only empties it.

    That is so if the caller may not delete its namespace, or if that has users, who would all need
    new invitations.
    """
    question = AccessQuestion(verb="delete", resource="namespaces", name=stack.name)
    accounts = view.accounts.by("stack_id", stack.id)
    has_users = not stack.removing and any(row.HasField("user") for row in accounts)
    return has_users or not caller_may(view, question)


def _apply(
    changes: StackChanges,
    stack: Stack,
    spec: StackSpec,
    digests: Mapping[str, str],
    request: DeployStackRequest,
) -> tuple[StackPlan, list[str]]:
    """Write a deployment's changes. Return them and their warnings, except those of mounts."""
    tx, view, is_commit = changes.tx, changes.tx.view, COMMIT_GUARD.get() is not None
    revisions = stack_revisions.revisions_of(view, stack.id)
    previous = revisions[-1].spec if revisions else StackSpec()
    whole, pruning = spec, _take_ownership(tx, stack, spec, previous)
    if request.services:
        spec, pruning = selected(whole, request.services), Pruning(lambda *_: False, ())
        partial_deployment.reject_pending_removals(view, stack.id, spec)
    warnings = [
        *map(Risk, check_secrets(view, request, stack.id)),
        *encrypted_values(request),
        *undone_scales(spec, previous, view.services.by("stack_id", stack.id)),
    ]
    planned = changes.apply(
        with_suspensions(spec, previous, view.cron_jobs.by("stack_id", stack.id)),
        stack.id,
        pruning,
        digests,
        is_rollback=bool(request.revision)
        and stack_revisions.has_succeeded(view, stack.id, request.revision),
        reruns=Reruns(
            partial(verdict_of, view), request.take_over, partial(undone_migration, view)
        ),
        defer_removal=not request.remove_now,
    )
    planned = pin_cron_jobs(tx, planned, digests)
    if request.services:
        planned = partial_deployment.with_stopped_dependencies(view, stack.id, spec, planned)
    if request.revision or is_commit:
        keep_stopped(tx, stack.id)
    else:
        start_deployed(tx, planned, stack.id, changes.ctx.now_ms)
    if request.services:
        planned = partial_deployment.with_effects(tx, spec, whole, planned)
    warnings += check_migrations(view, request, stack.id, planned, changes.ctx.now_ms)
    return planned, [
        *warnings,
        *shared_hosts(tx, spec, stack.id, changes.ctx.now_ms),
        *released_hosts(tx, stack.id),
        *broken_calls(view, planned),
        *unawaited_outcome(request, planned),
        *(() if request.remove_now else immediate_removals(planned)),
        *map(Risk, missing_fallbacks(view, spec, planned)),
        *hidden_ipv6_clients(view, planned),
    ]


def _take_ownership(tx: Transaction, stack: Stack, spec: StackSpec, previous: StackSpec) -> Pruning:
    """Record that `spec` now defines the stack, and return what its deployment removes."""
    declared, listed = declared_objects(tx.view, stack), listed_in(spec)
    for kind, name in sorted(from_kubernetes(tx.view, listed - declared.keys())):
        warn(f"{kind} {name} was created with Helm or kubectl, and this deployment replaces it")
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
        )


def _summary(view: View, stack: Stack, lookup: ServiceLookup) -> StackSummary:
    services = view.services.by("stack_id", stack.id)
    counts = list(map(lookup.replicas_of, services))
    return StackSummary(
        stack=stack,
        git_state=git_state(view, stack),
        services=len(services),
        services_stopped=sum(row.stopped for row in services),
        tasks_running=sum(replicas.ready for replicas in counts),
        tasks_wanted=sum(replicas.desired for replicas in counts),
    )
