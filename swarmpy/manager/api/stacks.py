"""Stacks: a whole manifest is deployed in one transaction, or not at all."""

from __future__ import annotations

from swarmpy.core.container.images import validate_digests
from swarmpy.core.stack.forecast import Swarm, forecast
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import Clash
from swarmpy.manager.api.stack_changes import StackChanges
from swarmpy.manager.api.tally import tally_of
from swarmpy.manager.context import Seat
from swarmpy.manager.controllers.volume_claims import finder
from swarmpy.manager.queries import revisions
from swarmpy.manager.queries.placement_view import around
from swarmpy.pb.control_pb2 import (
    DeployStackRequest,
    DeployStackResponse,
    GetStackRequest,
    GetStackResponse,
    ListStackRevisionsRequest,
    ListStackRevisionsResponse,
    ListStacksRequest,
    ListStacksResponse,
    RemoveStackRequest,
    RemoveStackResponse,
    StackSummary,
    TaskForecast,
)
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View


class Stacks:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def deploy_stack(self, request: DeployStackRequest) -> DeployStackResponse:
        """Make the stack what its manifest says, or once said; what left it is removed.

        Raises:
            Clash: the stack is no longer what the request was decided on.
        """

        def decide(tx: Editor) -> DeployStackResponse:
            spec, digests = request.spec, dict(request.image_digests)
            validate_digests(digests)
            if request.revision:
                spec, recorded = revisions.find(tx.view, spec.name, request.revision)
                digests = {**recorded, **digests}
            validate_stack(spec)
            changes = StackChanges(self._seat, tx, request.reason)
            stack = changes.begin(spec.name)
            index = revisions.index(tx.view, stack.id)
            _refuse_moved(spec.name, index, request.check_index)
            with tx.stacks.edit(stack.id) as edited:
                edited.source = spec.source
            planned = changes.change(spec, stack.id, digests=digests)
            revisions.record(self._seat, tx, stack, spec, planned, request.reason)
            forecasts = self._forecast(tx, planned) if request.dry_run else []
            return DeployStackResponse(
                stack=stack, changes=planned.changes, index=index, forecasts=forecasts
            )

        if request.dry_run:
            return await self._seat.dry_run(decide)
        answer = await self._seat.write(decide)
        view = self._seat.store.view
        stack = view.stacks.resolve(request.spec.name)
        answer.stack.CopyFrom(stack)
        answer.index = revisions.index(view, stack.id)
        answer.services.extend(
            row
            for row in view.services.by("stack_id", stack.id)
            if not row.removing and not row.cron_job_id
        )
        return answer

    def _forecast(self, tx: Editor, planned: StackPlan) -> list[TaskForecast]:
        """Return what a plan that `tx` holds, and will not write, would do to tasks."""
        ids = [row.id for row in planned.create_services]
        ids += [row_id for row_id, _ in planned.update_services]
        rows = [tx.services.find(row_id) for row_id in (*ids, *planned.remove_services)]
        view = tx.view
        made = {row.spec.name: row for row in planned.create_volumes}
        find = finder(view)
        swarm = Swarm(
            list(view.nodes),
            list(view.tasks),
            around(view),
            self._seat.now_ms,
            lambda name: made.get(name) or find(name),
        )
        return forecast([row for row in rows if row is not None], swarm)

    async def list_stack_revisions(
        self, request: ListStackRevisionsRequest
    ) -> ListStackRevisionsResponse:
        view = await self._seat.read()
        stack = view.stacks.resolve(request.stack)
        return ListStackRevisionsResponse(revisions=revisions.history(view, stack.id))

    async def list_stacks(self, _request: ListStacksRequest) -> ListStacksResponse:
        view = await self._seat.read()
        return ListStacksResponse(stacks=[_summary(view, stack) for stack in view.stacks])

    async def get_stack(self, request: GetStackRequest) -> GetStackResponse:
        view = await self._seat.read()
        stack = view.stacks.resolve(request.stack)
        services = view.services.by("stack_id", stack.id)
        return GetStackResponse(
            stack=stack,
            services=services,
            tasks=[task for row in services for task in view.tasks.by("service_id", row.id)],
        )

    async def remove_stack(self, request: RemoveStackRequest) -> RemoveStackResponse:
        """Let its tasks end; then everything in it goes. Asking again does no harm."""

        def decide(tx: Editor) -> None:
            found = tx.view.stacks.resolve(request.stack)
            StackChanges(self._seat, tx).end(found, volumes=request.volumes)

        await self._seat.write(decide)
        return RemoveStackResponse()


def _refuse_moved(name: str, index: int, expected: int) -> None:
    """Raise Clash when a stack is not what somebody saw."""
    if expected not in {0, index}:
        raise Clash(
            f"stack {name!r} has changed: its index is {index}, expected {expected}",
            remedy="plan again: swarmpy stack plan",
        )


def _summary(view: View, stack: Stack) -> StackSummary:
    services = view.services.by("stack_id", stack.id)
    tallies = [tally_of(view, service) for service in services]
    return StackSummary(
        stack=stack,
        services=len(services),
        tasks_running=sum(tally.running for tally in tallies),
        tasks_wanted=sum(max(0, tally.wanted - tally.completed) for tally in tallies),
    )
