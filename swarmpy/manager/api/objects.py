"""Applies and deletes individual objects, across stacks, in one transaction.

Unlike a stack deployment, this leaves objects that the request does not name unchanged.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from swarmpy.core.routes.route_parts import is_further_part
from swarmpy.core.stack.services import FIELDS, keep_care, take_care
from swarmpy.core.validation.stack import validate_network, validate_roles, validate_stack
from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound
from swarmpy.manager.api.stacks import NAME_LABEL, StackChanges
from swarmpy.manager.api.volumes import find_volume, let_go, users_of
from swarmpy.manager.context import Seat
from swarmpy.pb.control_pb2 import (
    APPLY_MODE_CREATE,
    APPLY_MODE_REPLACE,
    ApplyObjectsRequest,
    ApplyObjectsResponse,
    DeleteObjectsRequest,
    DeleteObjectsResponse,
    ObjectName,
    StackChange,
)
from swarmpy.pb.objects_pb2 import Service, Stack
from swarmpy.pb.specs_pb2 import ServiceSpec, StackSpec
from swarmpy.store.transaction import Editor
from swarmpy.store.view import View

CARE = {noun: field for field, noun in FIELDS.items()}
"""Kind of object that is stored inside a service (autoscaler, disruption budget) -> spec field."""
TABLES = {
    "service": "services",
    "cron job": "cron_jobs",
    "load balancer": "load_balancers",
    "route": "routes",
    "network policy": "network_policies",
    "account": "accounts",
    "role": "roles",
    "role binding": "role_bindings",
    "config": "configs",
    "secret": "secrets",
    "volume": "volumes",
    "stack": "stacks",
    **dict.fromkeys(CARE, "services"),
}
SHARED = frozenset({"config", "secret"})
"""Kinds that cannot be removed while a remaining service references them."""


def remove(changes: StackChanges, objects: Iterable[ObjectName]) -> list[StackChange]:
    """Remove objects, and report each as "removed" or "missing".

    Removing a stack removes everything in it, including its volumes.

    Raises:
        InUse: a remaining object needs one of them.
    """
    found = {(one.kind, one.name): find_named(changes.tx.view, one) for one in objects}
    there = {key: row for key, row in found.items() if row is not None}
    ended = {row.id for (kind, _), row in there.items() if kind == "stack"}
    by_stack: dict[str, set[tuple[str, str]]] = defaultdict(set)
    for key, row in there.items():
        if key[0] == "stack":
            changes.end(row, volumes=True)
        elif row.stack_id not in ended:
            by_stack[row.stack_id].add(key)
    for stack_id, leaving in by_stack.items():
        _remove_from(changes, stack_id, leaving)
    return [
        StackChange(kind=kind, name=name, action="missing" if row is None else "removed")
        for (kind, name), row in found.items()
    ]


def _remove_from(changes: StackChanges, stack_id: str, leaving: set[tuple[str, str]]) -> None:
    spec = StackSpec(services=_left_alone(changes.tx.view, leaving))
    routes = {name for kind, name in leaving if kind == "route"}

    def leaves(kind: str, name: str) -> bool:
        return (kind, name) in leaving or (kind == "route" and is_further_part(name, routes))

    planned = changes.change(spec, stack_id, leaves)
    gone = {(change.kind, change.name) for change in planned.changes if change.action == "removed"}
    for kind, name in sorted(leaving):
        if kind in SHARED and (kind, name) not in gone:
            raise InUse(
                f"{kind} {name!r} is still used by a service or one of its revisions",
                remedy="remove or update that service first, or in the same command",
            )
        if kind == "volume":
            _remove_volume(changes.tx, name, {service for _, service in leaving})


def _left_alone(view: View, leaving: Collection[tuple[str, str]]) -> list[ServiceSpec]:
    """Return updated specs for remaining services that lose an autoscaler or disruption budget."""
    specs: dict[str, ServiceSpec] = {}
    for kind, name in leaving:
        for row in _said_of(view, kind, name) if kind in CARE else ():
            if ("service", row.spec.name) not in leaving:
                if row.id not in specs:
                    specs[row.id] = ServiceSpec()
                    specs[row.id].CopyFrom(row.spec)
                specs[row.id].ClearField(CARE[kind])
    return list(specs.values())


def _said_of(view: View, kind: str, name: str) -> list[Service]:
    """Return the services whose autoscaler or disruption budget matches its or their name."""
    field = CARE[kind]
    return [
        row
        for row in view.services
        if row.spec.HasField(field) and name in {getattr(row.spec, field).name, row.spec.name}
    ]


def _remove_volume(tx: Editor, name: str, leaving: Collection[str]) -> None:
    row = find_volume(tx.view, name)
    users = users_of(tx.view, row) - set(leaving)
    if users:
        raise InUse(
            f"volume {name!r} is used by {', '.join(sorted(users))}",
            remedy="remove these first, or in the same command",
        )
    let_go(tx, row)


def find_named(view: View, wanted: ObjectName) -> Any:
    """Return the stored object that is or contains the named object, or None."""
    if wanted.kind not in {*TABLES, *CARE}:
        raise InvalidInput(
            f"unknown kind {wanted.kind!r}: expected one of {', '.join([*TABLES, *CARE])}"
        )
    if wanted.kind in CARE:
        return next(iter(_said_of(view, wanted.kind, wanted.name)), None)
    index = "family" if wanted.kind in SHARED else "name"
    rows = view.table(TABLES[wanted.kind]).by(index, wanted.name)
    return rows[0] if rows else None


class Objects:
    def __init__(self, seat: Seat) -> None:
        self._seat = seat

    async def apply_objects(self, request: ApplyObjectsRequest) -> ApplyObjectsResponse:
        """Create the objects that are missing and update those that exist.

        Raises:
            AlreadyExists, NotFound: the request's mode does not allow updating, or creating.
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
        """Remove objects. Those that do not exist are reported as "missing".

        Raises:
            InUse: a remaining object needs one of them.
        """

        def decide(tx: Editor) -> list[StackChange]:
            return remove(StackChanges(self._seat, tx), request.objects)

        if request.dry_run:
            return DeleteObjectsResponse(changes=await self._seat.dry_run(decide))
        return DeleteObjectsResponse(changes=await self._seat.write(decide))


def _change_shared(changes: StackChanges, request: ApplyObjectsRequest) -> list[StackChange]:
    """Apply the request's cluster-wide roles and role bindings."""
    roles, bindings = request.roles, request.role_bindings
    validate_roles(roles, bindings)
    spec = StackSpec(roles=roles, role_bindings=bindings)
    if not spec.ByteSize():
        return []
    return [*changes.change(spec, "", lambda _kind, _name: False).changes]


def _change(
    changes: StackChanges, given: StackSpec, request: ApplyObjectsRequest
) -> Iterator[StackChange]:
    """Apply the objects of one stack, and yield the change for each object in the request."""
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
    """Set a stack's labels."""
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
            "\n".join(f"{one} already exists" for one in there),
            remedy="nothing was created; to update existing objects: swarmpy apply",
        )
    if request.mode == APPLY_MODE_REPLACE and missing:
        raise NotFound(
            "\n".join(f"{one} does not exist" for one in missing),
            remedy="nothing was replaced; to create missing objects: swarmpy apply",
        )
