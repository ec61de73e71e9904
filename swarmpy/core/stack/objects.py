"""Plans the changes to a stack's load balancers, routes, network policies and RBAC objects.

These objects hold no data, so they can be updated in place and deleted immediately.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, TypeAlias

from swarmpy.core.model.actions import DeleteRow
from swarmpy.errors import AlreadyExists
from swarmpy.pb.control_pb2 import StackChange
from swarmpy.pb.objects_pb2 import (
    Account,
    LoadBalancer,
    NetworkPolicy,
    Role,
    RoleBinding,
    Route,
)
from swarmpy.pb.specs_pb2 import StackSpec

Rule: TypeAlias = LoadBalancer | Route | NetworkPolicy | Account | Role | RoleBinding
KINDS: Mapping[str, type[Rule]] = {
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


@dataclass(slots=True)
class RulePlan:
    """The writes to make, with the table of each."""

    create: list[tuple[str, Rule]] = field(default_factory=list)
    update: list[tuple[str, str, Any]] = field(default_factory=list)
    """Table, id and new spec."""
    delete: list[DeleteRow] = field(default_factory=list)
    changes: list[StackChange] = field(default_factory=list)


def plan_rules(
    spec: StackSpec,
    present: Mapping[str, Sequence[Rule]],
    stack_id: str,
    new_id: Callable[[], str],
    leaves: Callable[[str, str], bool],
) -> RulePlan:
    """Return the changes to these objects. The mapping holds all existing objects by table.

    An object that is missing from `spec` is only deleted if `should_prune` accepts its kind and
    name.

    Raises:
        AlreadyExists: an object outside the stack has one of the names.
    """
    plan = RulePlan()
    for table, kind in KINDS.items():
        by_name = {row.spec.name: row for row in present.get(table, ())}
        for wanted in getattr(spec, table):
            row = by_name.get(wanted.name)
            if row is not None and row.stack_id != stack_id:
                raise AlreadyExists(
                    f"{NOUNS[table]} {wanted.name!r} already exists outside this stack",
                    remedy="rename it in the stack",
                )
            if row is None:
                plan.create.append((table, kind(id=new_id(), stack_id=stack_id, spec=wanted)))
            elif row.spec != wanted:
                plan.update.append((table, row.id, wanted))
            plan.changes.append(_change(table, wanted.name, row, wanted))
        named = {wanted.name for wanted in getattr(spec, table)}
        for row in _others(by_name, named, stack_id):
            if not leaves(NOUNS[table], row.spec.name):
                continue
            plan.delete.append(DeleteRow(table, row.id))
            plan.changes.append(
                StackChange(kind=NOUNS[table], name=row.spec.name, action="removed")
            )
    return plan


def _others(by_name: Mapping[str, Rule], named: set[str], stack_id: str) -> Iterator[Rule]:
    return (row for name, row in by_name.items() if row.stack_id == stack_id and name not in named)


def _change(table: str, name: str, row: Rule | None, wanted: Any) -> StackChange:
    action = "created" if row is None else "unchanged" if row.spec == wanted else "updated"
    return StackChange(kind=NOUNS[table], name=name, action=action)
