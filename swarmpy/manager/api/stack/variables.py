"""Handlers for the variables that a stack stores. None of them deploys anything."""

from collections.abc import Mapping
from functools import partial

from swarmpy.core.findings.catalogue.values import STORED_VALUE_EMPTIED
from swarmpy.core.stack.stored_inputs import VARIABLES_FORMAT, validate_variables
from swarmpy.core.validation.stack import validate_stack
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.history.stored import revisions_of, unapplied_in
from swarmpy.manager.deploy.stack_changes import StackChanges
from swarmpy.manager.queries.stack_variables import (
    keep_former_values,
    readable_values,
    stored_values,
    values_to_hide,
    variable_names,
)
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.pb.stack_variables_pb2 import (
    ListStackVariablesRequest,
    ListStackVariablesResponse,
    ReadStackVariablesRequest,
    ReadStackVariablesResponse,
    StackVariables,
    UpdateStackVariablesRequest,
    UpdateStackVariablesResponse,
)
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


class Variables:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def list_stack_variables(
        self, request: ListStackVariablesRequest
    ) -> ListStackVariablesResponse:
        view = await self._ctx.read()
        _require_stack(view, request.stack)
        readable = readable_values(view, request.stack)
        stored = stored_values(view, request.stack, self._ctx.git_backend)
        unapplied = unapplied_in(view, view.stacks.resolve(request.stack).id, stored)
        names = variable_names(view, request.stack, self._ctx.git_backend)
        rows = view.stack_variables.by("name", request.stack)
        response = ListStackVariablesResponse(
            removed=[name for name in unapplied if name not in names],
            version=rows[0].version if rows else 0,
        )
        for name in names:
            response.variables.add(
                name=name, readable=name in readable, is_unapplied=name in unapplied
            )
        return response

    async def read_stack_variables(
        self, request: ReadStackVariablesRequest
    ) -> ReadStackVariablesResponse:
        view = await self._ctx.read()
        _require_stack(view, request.stack)
        return ReadStackVariablesResponse(values=readable_values(view, request.stack))

    async def update_stack_variables(
        self, request: UpdateStackVariablesRequest
    ) -> UpdateStackVariablesResponse:
        """Raises as `Client.update_stack_variables`."""
        validate_stack(StackSpec(name=request.stack))
        if not (request.values or request.remove):
            raise InvalidInput("no variable was given", remedy="name at least one")
        if both := set(request.remove).intersection(request.values):
            raise InvalidInput(
                f"variable {min(both)!r} is both set and removed", remedy="name it only once"
            )
        return await self._ctx.write(partial(self._update, request))

    def _update(
        self, request: UpdateStackVariablesRequest, tx: Transaction
    ) -> UpdateStackVariablesResponse:
        ctx, view, stack = self._ctx, tx.view, request.stack
        removed = set(request.remove)
        if unknown := removed.difference(variable_names(view, stack, ctx.git_backend)):
            _require_stack(view, stack)
            raise NotFound(
                f"stack {stack!r} has no variable {min(unknown)!r}",
                remedy=f"list them: swarmpy stack env ls {stack}",
            )
        values = {**readable_values(view, stack), **request.values}
        values = {name: value for name, value in values.items() if name not in removed}
        validate_variables(values)
        for name in _emptied(request, view, ctx):
            warn(STORED_VALUE_EMPTIED(name, stack=stack))
        sources = view.git_sources.by("name", stack)
        for source in sources:
            from swarmpy.manager.git.settings import replace_variables  # noqa: PLC0415  rarely needed

            replace_variables(ctx, tx, source, removed.union(request.values))
        stack_id = StackChanges(ctx, tx).ensure_stack(stack).id
        _complete_history(tx, stack_id, stored_values(view, stack, ctx.git_backend))
        if rows := view.stack_variables.by("name", stack):
            with tx.stack_variables.edit(rows[0].id) as edited:
                edited.values.clear()
                edited.values.update(values)
        else:
            row = StackVariables(
                id=ctx.ids.new_id(), format=VARIABLES_FORMAT, name=stack, values=values
            )
            tx.stack_variables.create(row)
        keep_former_values(tx, stack, values_to_hide(view, stack, ctx.git_backend))
        return UpdateStackVariablesResponse(
            created_stack=not view.stacks.by("name", stack), follows_git=bool(sources)
        )


def _complete_history(tx: Transaction, stack_id: str, values: Mapping[str, str]) -> None:
    """Let the revisions of 0.7 have the values from before the first change that 0.8 sees."""
    for row in revisions_of(tx.view, stack_id):
        if not row.HasField("stored_values"):
            with tx.stack_revisions.edit(row.id) as revision:
                revision.stored_values.SetInParent()
                revision.stored_values.values.update(values)


def _emptied(request: UpdateStackVariablesRequest, view: View, ctx: ManagerContext) -> list[str]:
    """Return the variables whose stored value a request replaces with an empty one."""
    empty = {name for name, value in request.values.items() if not value.strip()}
    if not empty:
        return []
    stored = stored_values(view, request.stack, ctx.git_backend)
    return sorted(name for name in empty if stored.get(name, "").strip())


def _require_stack(view: View, name: str) -> None:
    if not view.stacks.by("name", name):
        raise NotFound(f"stack {name!r} does not exist", remedy="list them: swarmpy stack ls")
