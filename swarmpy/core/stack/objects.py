"""Plans the changes to a stack's load balancers, routes, network policies and RBAC objects.

These objects hold no data, so they can be updated in place and deleted immediately.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any

from swarmpy.core.model.actions import DeleteRow
from swarmpy.core.routes.filter import restrictions
from swarmpy.core.stack.masking import masked_routes
from swarmpy.core.stack.spec_diff import differences
from swarmpy.errors import AlreadyExists
from swarmpy.pb.control_pb2 import StackChange
from swarmpy.pb.http_pb2 import RouteSpec
from swarmpy.pb.objects_pb2 import (
    Account,
    LoadBalancer,
    NetworkPolicy,
    Role,
    RoleBinding,
    Route,
)
from swarmpy.pb.specs_pb2 import StackSpec

type StackObject = LoadBalancer | Route | NetworkPolicy | Account | Role | RoleBinding
KINDS: Mapping[str, type[StackObject]] = {
    "load_balancers": LoadBalancer,
    "routes": Route,
    "network_policies": NetworkPolicy,
    "accounts": Account,
    "roles": Role,
    "role_bindings": RoleBinding,
}
"""Table name, which is also the StackSpec field name -> object type."""
NOUNS = {
    "load_balancers": "load balancer",
    "routes": "route",
    "network_policies": "network policy",
    "accounts": "account",
    "roles": "role",
    "role_bindings": "role binding",
}
NOT_IN_COMPOSE = ("load_balancers", "network_policies", "accounts", "roles", "role_bindings")
"""The tables whose objects a Compose file cannot declare."""


@dataclass(slots=True)
class ObjectPlan:
    """The writes to make, with the table of each."""

    create: list[tuple[str, StackObject]] = field(default_factory=list)
    update: list[tuple[str, str, Any]] = field(default_factory=list)
    """Table, id and new spec."""
    delete: list[DeleteRow] = field(default_factory=list)
    changes: list[StackChange] = field(default_factory=list)


def pruned_by_deployment(spec: StackSpec, previous: StackSpec) -> Callable[[str, str], bool]:
    """Return whether deploying `spec` removes an object, by kind and name, that it does not list.

    The objects that a Compose file cannot declare belong to the namespace and stay. Only a spec
    that a program has built removes such an object, and only if the `previous` one declared it.
    """
    kinds = {NOUNS[table] for table in NOT_IN_COMPOSE}
    declared = set() if _may_be_compose(spec) else _beyond_compose(previous)
    return lambda kind, name: kind not in kinds or (kind, name) in declared


def _beyond_compose(spec: StackSpec) -> set[tuple[str, str]]:
    return {(NOUNS[table], item.name) for table in NOT_IN_COMPOSE for item in getattr(spec, table)}


def _may_be_compose(spec: StackSpec) -> bool:
    """The loader omits the source of a file that contains the value of a secret."""
    return bool(spec.source or spec.secrets) and not _beyond_compose(spec)


def plan_objects(
    spec: StackSpec,
    existing: Mapping[str, Sequence[StackObject]],
    stack_id: str,
    new_id: Callable[[], str],
    should_prune: Callable[[str, str], bool],
) -> ObjectPlan:
    """Return the changes to these objects. The mapping holds all existing objects by table.

    An object that is missing from `spec` is only deleted if `should_prune` accepts its kind and
    name.

    Raises:
        AlreadyExists: an object outside the stack has one of the names.
    """
    plan = ObjectPlan()
    for table, kind in KINDS.items():
        by_name = {obj.spec.name: obj for obj in existing.get(table, ())}
        for desired in getattr(spec, table):
            obj = by_name.get(desired.name)
            if obj is not None and obj.stack_id != stack_id:
                raise AlreadyExists(
                    f"{NOUNS[table]} {desired.name!r} already exists outside this stack",
                    remedy="rename it in the stack",
                )
            if obj is None:
                plan.create.append((table, kind(id=new_id(), stack_id=stack_id, spec=desired)))
            elif obj.spec != desired:
                plan.update.append((table, obj.id, desired))
            plan.changes.append(_change(table, desired.name, obj, desired))
        named = {desired.name for desired in getattr(spec, table)}
        for obj in _not_in_manifest(by_name, named, stack_id):
            if not should_prune(NOUNS[table], obj.spec.name):
                continue
            plan.delete.append(DeleteRow(table, obj.id))
            plan.changes.append(
                StackChange(kind=NOUNS[table], name=obj.spec.name, action="removed")
            )
    return plan


def _not_in_manifest(
    by_name: Mapping[str, StackObject], named: set[str], stack_id: str
) -> Iterator[StackObject]:
    return (obj for name, obj in by_name.items() if obj.stack_id == stack_id and name not in named)


def _change(table: str, name: str, obj: StackObject | None, desired: Any) -> StackChange:
    action = "created" if obj is None else "unchanged" if obj.spec == desired else "updated"
    change = StackChange(kind=NOUNS[table], name=name, action=action)
    if action == "updated" and isinstance(obj, Route):
        before, after = masked_routes(obj.spec, desired)
        change.fields.extend(differences(before, after, {}))
    elif action == "created" and isinstance(desired, RouteSpec):
        [added] = masked_routes(desired)
        access = RouteSpec(matches=added.matches, filters=restrictions(added.filters))
        change.fields.extend(differences(RouteSpec(), access, {}))
    return change
