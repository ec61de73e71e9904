"""Handlers for stacks. A manifest is planned and deployed atomically, in one transaction."""

from collections.abc import Callable

from swarmpy.core.auth.masks import Masks
from swarmpy.core.findings.finding import merged, sentence
from swarmpy.core.model.service import phase
from swarmpy.core.release.history import is_release
from swarmpy.core.stack.origin import describe_commit, describe_deployer
from swarmpy.core.status.service import ServiceLookup
from swarmpy.core.storage.notes import kept_volume_notes
from swarmpy.manager.api.lookup import caller_may
from swarmpy.manager.api.stack.finding_texts import report_as_text
from swarmpy.manager.brokers.storage import StorageBroker
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.deployment import ApiCall, Origin, deploy
from swarmpy.manager.deploy.earlier_data import hand_over
from swarmpy.manager.deploy.history import stack_revisions
from swarmpy.manager.deploy.history.stored import releases_of, revisions_of
from swarmpy.manager.deploy.stack_changes import NAME_LABEL, StackChanges
from swarmpy.manager.events import record_user_action
from swarmpy.manager.queries.deployment_report import report_of
from swarmpy.manager.queries.git_sources import git_state
from swarmpy.manager.queries.lost_values import warn_of_data_without_values
from swarmpy.manager.queries.service_status import service_lookup
from swarmpy.manager.queries.stack_ownership import (
    has_foreign_content,
)
from swarmpy.manager.queries.stack_variables import readable_values, values_to_hide
from swarmpy.manager.queries.volumes import unretained_volumes
from swarmpy.manager.storage.anonymous import kept_notes
from swarmpy.manager.storage.backups.scheduler import LeaderBackups
from swarmpy.manager.storage.binds import (
    record_directories,
    removal_notes,
)
from swarmpy.pb.access_pb2 import AccessQuestion
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    GetStackRequest,
    GetStackResponse,
    HandOverDataRequest,
    HandOverDataResponse,
    LastDeployment,
    ListStackRevisionsRequest,
    ListStackRevisionsResponse,
    ListStacksRequest,
    ListStacksResponse,
    RemoveStackRequest,
    RemoveStackResponse,
    StackSummary,
)
from swarmpy.pb.objects_pb2 import REVISION_OUTCOME_FAILED, Stack
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class Stacks:
    def __init__(
        self,
        ctx: ManagerContext,
        broker: Callable[[], StorageBroker] | None = None,
        backups: Callable[[], LeaderBackups] | None = None,
    ) -> None:
        self._ctx = ctx
        self._broker = broker
        self._backups = backups

    async def deploy_stack(
        self, request: DeployStackRequest, origin: Origin | None = None
    ) -> DeployStackResponse:
        """Make the stack match a manifest or an earlier revision.

        Objects that only earlier deployments declared are removed.

        Raises:
            InvalidInput: the manifest is invalid, or would empty a secret.
            StateConflict: the stack has changed since the index of the request's plan, one of
                its migrations is running, or it has a finding that the request refuses.
        """
        broker = None if self._broker is None else self._broker()
        response = await deploy(
            self._ctx, broker, request, origin or ApiCall(self._ctx, request), self._backups
        )
        report_as_text(request, response)
        return response

    async def list_stack_revisions(
        self, request: ListStackRevisionsRequest
    ) -> ListStackRevisionsResponse:
        view = await self._ctx.read()
        stack = view.stacks.resolve(request.stack)
        revisions = stack_revisions.history(view, stack.id)
        report = report_of(view, revisions, self._ctx.now_ms)
        if request.with_records:
            revisions += (row for row in revisions_of(view, stack.id) if not is_release(row))
            revisions.sort(key=lambda row: row.number)
        response = ListStackRevisionsResponse(revisions=revisions, report=report)
        for row in response.revisions:
            row.ClearField("stored_values")
        if request.hide_stored:
            stored = values_to_hide(view, stack.name, self._ctx.git_backend)
            Masks(stored, only_stored=True).hide(response)
        return response

    async def list_stacks(self, _request: ListStacksRequest) -> ListStacksResponse:
        view = await self._ctx.read()
        lookup = service_lookup(view)
        return ListStacksResponse(stacks=[_summary(view, stack, lookup) for stack in view.stacks])

    async def get_stack(self, request: GetStackRequest) -> GetStackResponse:
        view = await self._ctx.read()
        stack = view.stacks.resolve(request.stack)
        services = view.services.by("stack_id", stack.id)
        return GetStackResponse(
            stack=stack,
            services=services,
            tasks=[task for row in services for task in view.tasks.by("service_id", row.id)],
        )

    async def remove_stack(self, request: RemoveStackRequest) -> RemoveStackResponse:
        """Remove what a stack's file has declared, and its namespace if that is then empty."""

        def decide(tx: Transaction) -> RemoveStackResponse:
            found, changes = tx.view.stacks.resolve(request.stack), StackChanges(self._ctx, tx)
            is_kept = _keeps_namespace(tx.view, found)
            (changes.empty if is_kept else changes.remove)(found, volumes=request.volumes)
            warn_of_data_without_values(tx, found, self._ctx.git_backend)
            if not found.removing:
                record_user_action(self._ctx, tx, found, "Removed", with_data=request.volumes)
            removed = (row.id for _, row in tx.services.written() if row.removing)
            directories = record_directories(tx, found.name, None, removed)
            binds = removal_notes(tx.view, directories)
            deleted_ids = {row.id for row in unretained_volumes(tx)}
            rows = [x for x in tx.view.volumes.by("stack_id", found.id) if x.id not in deleted_ids]
            named = kept_volume_notes(found.name, rows, tx.view.nodes.by_id())
            volumes = [] if request.volumes else [*named, *kept_notes(tx.view, found.name)]
            return RemoveStackResponse(
                namespace_kept=is_kept,
                bind_notes=map(sentence, binds),
                volume_notes=map(sentence, volumes),
                findings=merged((*volumes, *binds)),
            )

        return await self._ctx.write(decide)

    async def hand_over_data(self, request: HandOverDataRequest) -> HandOverDataResponse:
        """Give a namespace what earlier ones of its name have left. Raises NotFound."""
        return await self._ctx.write(
            lambda tx: hand_over(tx, tx.view.stacks.resolve(request.stack))
        )


def _keeps_namespace(view: View, stack: Stack) -> bool:
    """Return whether removing a stack only empties it, because its namespace has to stay."""
    question = AccessQuestion(verb="delete", resource="namespaces", name=stack.name)
    if not caller_may(view, question):
        return True
    # The namespace is already being deleted with all that it has.
    if stack.removing:
        return False
    # A label can be a restriction, such as a pod security level.
    has_labels = bool(stack.labels.keys() - {NAME_LABEL})
    # Variables may be the only copy of the passwords for the stack's data.
    has_variables = bool(readable_values(view, stack.name))
    return has_labels or has_variables or has_foreign_content(view, stack)


def _summary(view: View, stack: Stack, lookup: ServiceLookup) -> StackSummary:
    services = view.services.by("stack_id", stack.id)
    counts = list(map(lookup.replicas_of, services))
    return StackSummary(
        stack=stack,
        git_state=git_state(view, stack),
        services=len(services),
        services_stopped=sum(phase(row).is_stopped for row in services),
        tasks_running=sum(replicas.ready for replicas in counts),
        tasks_wanted=sum(replicas.desired for replicas in counts),
        last_deployment=_last_deployment(view, stack),
    )


def _last_deployment(view: View, stack: Stack) -> LastDeployment | None:
    revisions = releases_of(view, stack.id)
    if not revisions:
        return None
    newest = revisions[-1]
    return LastDeployment(
        at_ms=newest.created_at_ms,
        commit=describe_commit(newest.origin),
        deployer=describe_deployer(newest),
        has_failed=newest.outcome == REVISION_OUTCOME_FAILED,
    )
