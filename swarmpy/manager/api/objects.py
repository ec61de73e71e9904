"""Objects of any stacks, made, changed and removed in one transaction, as manifests name them.

Unlike a stack's deployment this leaves alone what is not named.
"""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.routes.route_parts import is_further_part
from swarmpy.core.stack.service_care import keep_care, take_care
from swarmpy.core.validation.stack import validate_network, validate_roles, validate_stack
from swarmpy.errors import AlreadyExists, NotFound
from swarmpy.manager.api.removals import remove
from swarmpy.manager.api.stack_changes import NAME_LABEL, StackChanges
from swarmpy.manager.context import Seat
from swarmpy.pb.control_pb2 import (
    APPLY_MODE_CREATE,
    APPLY_MODE_REPLACE,
    ApplyObjectsRequest,
    ApplyObjectsResponse,
    DeleteObjectsRequest,
    DeleteObjectsResponse,
    StackChange,
)
from swarmpy.pb.objects_pb2 import Stack
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.transaction import Editor


class Objects:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def apply_objects(self, request: ApplyObjectsRequest) -> ApplyObjectsResponse:
        """Make what is missing and change what is there.

        Raises:
            AlreadyExists, NotFound: the request's mode forbids the one or the other.
        """

        def decide(tx: Editor) -> list[StackChange]:
            changes = StackChanges(self._seat, tx, request.reason)
            for network in request.networks:
                validate_network(network)
                changes.share(network)
            done = _change_shared(changes, request)
            done += [one for spec in request.stacks for one in _change(changes, spec, request)]
            _refuse_by_mode(request, done)
            return done

        if request.dry_run:
            return ApplyObjectsResponse(changes=await self._seat.dry_run(decide))
        changes = await self._seat.write(decide)
        view = self._seat.store.view
        names = [service.name for spec in request.stacks for service in spec.services]
        services = [row for name in names for row in view.services.by("name", name)]
        return ApplyObjectsResponse(changes=changes, services=services)

    async def delete_objects(self, request: DeleteObjectsRequest) -> DeleteObjectsResponse:
        """Let them end; those that are "missing" are said to be so.

        Raises:
            InUse: something that stays needs one of them.
        """

        def decide(tx: Editor) -> list[StackChange]:
            return remove(StackChanges(self._seat, tx), request.objects)

        if request.dry_run:
            return DeleteObjectsResponse(changes=await self._seat.dry_run(decide))
        return DeleteObjectsResponse(changes=await self._seat.write(decide))


def _change_shared(changes: StackChanges, request: ApplyObjectsRequest) -> list[StackChange]:
    """Change the roles and bindings of no stack that the request names."""
    roles, bindings = request.roles, request.role_bindings
    validate_roles(roles, bindings)
    spec = StackSpec(roles=roles, role_bindings=bindings)
    if not spec.ByteSize():
        return []
    return [*changes.change(spec, "", lambda _kind, _name: False).changes]


def _change(
    changes: StackChanges, given: StackSpec, request: ApplyObjectsRequest
) -> Iterator[StackChange]:
    """Change one stack; yield what becomes of each object that the request names."""
    stack = changes.begin(given.name)
    if given.name in request.declared:
        yield _declare(changes.tx, stack, given)
    spec = StackSpec()
    spec.CopyFrom(given)
    rows = {row.spec.name: row for row in changes.tx.view.services.by("stack_id", stack.id)}
    keep_care(spec, rows, request.unsized)
    cared = take_care(spec, rows, [one for one in request.care if one.stack == given.name])
    validate_stack(spec)
    routes = {route.name for route in given.routes}
    planned = changes.change(
        spec, stack.id, lambda kind, name: kind == "route" and is_further_part(name, routes)
    )
    only_cared_for = {one.name for one in spec.services} - {one.name for one in given.services}
    for change in planned.changes:
        if change.kind != "service" or change.name not in only_cared_for:
            yield change
    yield from cared


def _declare(tx: Editor, stack: Stack, spec: StackSpec) -> StackChange:
    """Give a stack its labels."""
    labels = {NAME_LABEL: spec.name, **spec.labels}
    action = "created" if stack.version == 0 else "unchanged"
    if action == "unchanged" and dict(stack.labels) != labels:
        action = "updated"
    with tx.stacks.edit(stack.id) as edited:
        edited.labels.clear()
        edited.labels.update(labels)
    return StackChange(kind="stack", name=spec.name, action=action)


def _refuse_by_mode(request: ApplyObjectsRequest, changes: list[StackChange]) -> None:
    there = [f"{one.kind} {one.name!r}" for one in changes if one.action != "created"]
    missing = [f"{one.kind} {one.name!r}" for one in changes if one.action == "created"]
    if request.mode == APPLY_MODE_CREATE and there:
        raise AlreadyExists(
            "\n".join(f"{one} exists already" for one in there),
            remedy="nothing was created; to change what is there: swarmpy apply",
        )
    if request.mode == APPLY_MODE_REPLACE and missing:
        raise NotFound(
            "\n".join(f"there is no {one}" for one in missing),
            remedy="nothing was replaced; to make what is missing: swarmpy apply",
        )
