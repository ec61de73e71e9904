"""Applies and deletes individual objects, across stacks, in one transaction.

Unlike a stack deployment, this leaves objects that the request does not name unchanged.
"""

from collections import defaultdict
from collections.abc import Collection, Iterable, Iterator
from typing import Any

from swarmpy.core.auth.service_accounts import DEFAULT_ACCOUNT, drop_account_files, file_keys
from swarmpy.core.findings.catalogue.protection import VOLUME_KEEPS_PROTECTION
from swarmpy.core.model.volumes import POLICY_FIELDS, copy_policy
from swarmpy.core.routes.route_parts import is_further_part
from swarmpy.core.stack.services import FIELDS, apply_service_policies, keep_service_policies
from swarmpy.core.validation.stack import validate_network, validate_roles, validate_stack
from swarmpy.errors import AlreadyExists, InUse, InvalidInput, NotFound
from swarmpy.manager.api.volumes import find_volume, reclaim_volume, users_of
from swarmpy.manager.auth.service_accounts import account_named
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.deploy.stack_changes import NAME_LABEL, StackChanges
from swarmpy.manager.events import record_user_action
from swarmpy.manager.queries.stack_state import Pruning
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
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View

EMBEDDED_FIELDS = {noun: field for field, noun in FIELDS.items()}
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
    **dict.fromkeys(EMBEDDED_FIELDS, "services"),
}
FILE_KINDS = frozenset({"config", "secret"})
"""Kinds that cannot be removed while a remaining service references them."""


def remove_objects(changes: StackChanges, objects: Iterable[ObjectName]) -> list[StackChange]:
    """Remove objects, and report each as "removed" or "missing".

    Removing a stack removes everything in it, including its volumes. A volume with the reclaim
    policy Retain is released instead of removed.

    Raises:
        InUse: a remaining object needs one of them.
    """
    found = {(item.kind, item.name): find_named(changes.tx.view, item) for item in objects}
    existing = {key: row for key, row in found.items() if row is not None}
    removed_stack_ids = {row.id for (kind, _), row in existing.items() if kind == "stack"}
    by_stack: dict[str, set[tuple[str, str]]] = defaultdict(set)
    for key, row in existing.items():
        if key[0] == "stack":
            changes.remove_namespace(row)
        elif row.stack_id not in removed_stack_ids:
            by_stack[row.stack_id].add(key)
            if key[0] in {"service", "cron job", "volume"} and not row.removing:
                record_user_action(changes.ctx, changes.tx, row, "Removed")
    for stack_id, removing in by_stack.items():
        _remove_from(changes, stack_id, removing)
    return [
        StackChange(kind=kind, name=name, action="missing" if row is None else "removed")
        for (kind, name), row in found.items()
    ]


def _remove_from(changes: StackChanges, stack_id: str, removing: set[tuple[str, str]]) -> None:
    spec = StackSpec(services=_specs_without_embedded(changes.tx.view, removing))
    routes = {name for kind, name in removing if kind == "route"}

    def should_remove(kind: str, name: str) -> bool:
        return (kind, name) in removing or (kind == "route" and is_further_part(name, routes))

    planned = changes.apply(spec, stack_id, Pruning(should_remove, {kind for kind, _ in removing}))
    removed = {
        (change.kind, change.name) for change in planned.changes if change.action == "removed"
    }
    for kind, name in sorted(removing):
        if kind in FILE_KINDS and (kind, name) not in removed:
            raise InUse(
                f"{kind} {name!r} is still used by a service or one of its revisions",
                remedy="remove or update that service first, or in the same command",
            )
        if kind == "volume":
            _remove_volume(changes.tx, name, {service for _, service in removing})


def _specs_without_embedded(view: View, removing: Collection[tuple[str, str]]) -> list[ServiceSpec]:
    """Return updated specs for remaining services that lose an autoscaler or disruption budget."""
    specs: dict[str, ServiceSpec] = {}
    for kind, name in removing:
        for row in _services_embedding(view, kind, name) if kind in EMBEDDED_FIELDS else ():
            if ("service", row.spec.name) not in removing:
                if row.id not in specs:
                    specs[row.id] = ServiceSpec()
                    specs[row.id].CopyFrom(row.spec)
                specs[row.id].ClearField(EMBEDDED_FIELDS[kind])
    return list(specs.values())


def _services_embedding(view: View, kind: str, name: str) -> list[Service]:
    """Return the services whose autoscaler or disruption budget matches its or their name."""
    field = EMBEDDED_FIELDS[kind]
    return [
        row
        for row in view.services
        if row.spec.HasField(field) and name in {getattr(row.spec, field).name, row.spec.name}
    ]


def _remove_volume(tx: Transaction, name: str, removing: Collection[str]) -> None:
    row = find_volume(tx.view, name)
    users = users_of(tx.view, row) - set(removing)
    if users:
        raise InUse(
            f"volume {name!r} is used by {', '.join(sorted(users))}",
            remedy="remove these first, or in the same command",
        )
    reclaim_volume(tx, row)


def find_named(view: View, wanted: ObjectName) -> Any:
    """Return the stored object that is or contains the named object, or None."""
    if wanted.kind not in {*TABLES, *EMBEDDED_FIELDS}:
        raise InvalidInput(
            f"unknown kind {wanted.kind!r}: expected one of "
            f"{', '.join([*TABLES, *EMBEDDED_FIELDS])}"
        )
    if wanted.kind in EMBEDDED_FIELDS:
        return next(iter(_services_embedding(view, wanted.kind, wanted.name)), None)
    index = "family" if wanted.kind in FILE_KINDS else "name"
    rows = view.table(TABLES[wanted.kind]).by(index, wanted.name)
    return rows[0] if rows else None


class Objects:
    def __init__(self, ctx: ManagerContext) -> None:
        self._ctx = ctx

    async def apply_objects(self, request: ApplyObjectsRequest) -> ApplyObjectsResponse:
        """Create the objects that are missing and update those that exist.

        Raises:
            AlreadyExists, NotFound: the request's mode does not allow updating, or creating.
        """

        def decide(tx: Transaction) -> list[StackChange]:
            wanted = _without_missing_accounts(tx.view, request)
            applied = apply_request(StackChanges(self._ctx, tx, request.reason), wanted)
            _check_mode(request, applied)
            return applied

        if request.dry_run:
            return ApplyObjectsResponse(changes=await self._ctx.dry_run(decide))
        changes = await self._ctx.write(decide)
        view = self._ctx.store.view
        names = [service.name for spec in request.stacks for service in spec.services]
        services = [row for name in names for row in view.services.by("name", name)]
        return ApplyObjectsResponse(changes=changes, services=services)

    async def delete_objects(self, request: DeleteObjectsRequest) -> DeleteObjectsResponse:
        """Remove objects. Those that do not exist are reported as "missing".

        Raises:
            InUse: a remaining object needs one of them.
        """

        def decide(tx: Transaction) -> list[StackChange]:
            return remove_objects(StackChanges(self._ctx, tx), request.objects)

        if request.dry_run:
            return DeleteObjectsResponse(changes=await self._ctx.dry_run(decide))
        return DeleteObjectsResponse(changes=await self._ctx.write(decide))


def _without_missing_accounts(view: View, request: ApplyObjectsRequest) -> ApplyObjectsRequest:
    """Return a copy in which pods do not wait for an account that does not exist."""
    copy = ApplyObjectsRequest()
    copy.CopyFrom(request)
    created = {account.name for stack in copy.stacks for account in stack.accounts}
    for stack in copy.stacks:
        workloads = [(one.name, one.task) for one in stack.services]
        workloads += ((one.name, one.job.task) for one in stack.cron_jobs)
        for workload, task in workloads:
            name = task.service_account.name
            if (
                name not in {"", DEFAULT_ACCOUNT}
                and f"{stack.name}_{name}" not in created
                and account_named(view, stack.name, name) is None
                and file_keys(task, None)
            ):
                remedy = "to give them one, create the account and apply the workload again"
                warn(f"{workload}: {drop_account_files(task)}; {remedy}")
    return copy


def apply_request(
    changes: StackChanges,
    request: ApplyObjectsRequest,
    dropped: Collection[tuple[str, str]] = (),
    dropped_from: Collection[str] = (),
) -> list[StackChange]:
    """Write the objects of a request, and return the change for each.

    `dropped` lists the kinds and names of objects to remove in the same plan, and `dropped_from`
    the ids of their stacks. Volumes, and configs and secrets that are in use, are not removed.
    """
    for network in request.networks:
        validate_network(network)
        changes.ensure_network(network)

    pruning = Pruning(lambda kind, name: (kind, name) in dropped, {kind for kind, _ in dropped})
    validate_roles(request.roles, request.role_bindings)
    cluster_wide = StackSpec(roles=request.roles, role_bindings=request.role_bindings)
    applied: list[StackChange] = []
    if cluster_wide.ByteSize() or "" in dropped_from:
        applied += changes.apply(cluster_wide, "", pruning).changes
    for spec in request.stacks:
        applied += _apply_stack(changes, spec, request, dropped)
    planned = {"", *(changes.ensure_stack(spec.name).id for spec in request.stacks)}
    for stack_id in sorted(set(dropped_from) - planned):
        changes.apply(StackSpec(), stack_id, pruning)
    return applied


def _apply_stack(
    changes: StackChanges,
    given: StackSpec,
    request: ApplyObjectsRequest,
    dropped: Collection[tuple[str, str]],
) -> Iterator[StackChange]:
    """Apply the objects of one stack, and yield the change for each object in the request."""
    stack = changes.ensure_stack(given.name)
    if given.name in request.declared:
        yield _set_labels(changes.tx, stack, given)
    spec = StackSpec()
    spec.CopyFrom(given)
    if request.mode == APPLY_MODE_REPLACE:
        _keep_protection(changes.tx.view, spec)
    policies = [item for item in request.care if item.stack == given.name]
    rows = _services_of(changes.tx.view, stack.id, None if policies else spec.services)
    keep_service_policies(spec, rows, request.unsized)
    for service, defined in zip(spec.services, given.services, strict=True):
        for field, noun in FIELDS.items():
            if not defined.HasField(field) and (noun, getattr(service, field).name) in dropped:
                service.ClearField(field)
    embedded_changes = apply_service_policies(spec, rows, policies)
    validate_stack(spec)
    routes = {route.name for route in given.routes}

    def should_remove(kind: str, name: str) -> bool:
        return (kind, name) in dropped or (kind == "route" and is_further_part(name, routes))

    kinds = {kind for kind, _ in dropped} | ({"route"} if routes else set())
    planned = changes.apply(spec, stack.id, Pruning(should_remove, kinds))
    implicit_services = {item.name for item in spec.services} - {
        item.name for item in given.services
    }
    for change in planned.changes:
        if change.kind != "service" or change.name not in implicit_services:
            yield change
    yield from embedded_changes


def _keep_protection(view: View, spec: StackSpec) -> None:
    """Keep the backups and standbys of volumes that are replaced without these settings."""
    for volume in spec.volumes:
        for stored in (row for row in view.volumes.by("name", volume.name) if not row.removing):
            for field in POLICY_FIELDS:
                if stored.spec.HasField(field) and not volume.HasField(field):
                    copy_policy(field, stored.spec, volume)
                    warn(VOLUME_KEEPS_PROTECTION(volume.name, setting=field))


def _services_of(
    view: View, stack_id: str, only: Iterable[ServiceSpec] | None
) -> dict[str, Service]:
    """Return a stack's services by name: all, or only those with the names of these specs."""
    if only is None:
        rows = view.services.by("stack_id", stack_id)
    else:
        rows = [row for spec in only for row in view.services.by("name", spec.name)]
    return {row.spec.name: row for row in rows if row.stack_id == stack_id}


def _set_labels(tx: Transaction, stack: Stack, spec: StackSpec) -> StackChange:
    """Set a stack's labels."""
    labels = {NAME_LABEL: spec.name, **spec.labels}
    action = "created" if stack.version == 0 else "unchanged"
    if action == "unchanged" and dict(stack.labels) != labels:
        action = "updated"
    with tx.stacks.edit(stack.id) as edited:
        edited.labels.clear()
        edited.labels.update(labels)
    return StackChange(kind="stack", name=spec.name, action=action)


def _check_mode(request: ApplyObjectsRequest, changes: list[StackChange]) -> None:
    existing = [f"{item.kind} {item.name!r}" for item in changes if item.action != "created"]
    missing = [f"{item.kind} {item.name!r}" for item in changes if item.action == "created"]
    if request.mode == APPLY_MODE_CREATE and existing:
        raise AlreadyExists(
            "\n".join(f"{item} already exists" for item in existing),
            remedy="nothing was created; to update existing objects: swarmpy apply",
        )
    if request.mode == APPLY_MODE_REPLACE and missing:
        raise NotFound(
            "\n".join(f"{item} does not exist" for item in missing),
            remedy="nothing was replaced; to create missing objects: swarmpy apply",
        )
