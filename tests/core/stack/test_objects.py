"""Load balancers, routes and network policies of a stack follow its manifest."""

from itertools import count

import pytest

from swarmpy.core.stack.objects import KINDS, NOUNS, StackObject, plan_objects
from swarmpy.core.stack.plan import prune_all
from swarmpy.errors import AlreadyExists
from swarmpy.pb.specs_pb2 import StackSpec

ObjectsByTable = dict[str, list[StackObject]]


def manifest(table: str, **labels: str) -> StackSpec:
    """Return a stack with one object for each name."""
    spec = StackSpec(name="shop")
    for name, label in labels.items():
        getattr(spec, table).add(name=name, labels={"is": label})
    return spec


def row(table: str, name: str, stack_id: str) -> StackObject:
    return KINDS[table](
        id=f"old-{name}",
        stack_id=stack_id,
        spec=getattr(manifest(table, **{name: "old"}), table)[0],
    )


@pytest.mark.parametrize("table", KINDS)
def test_objects_are_created_updated_in_place_and_removed(table: str) -> None:
    present = {table: [row(table, name, "s") for name in ("same", "other", "gone")]}
    spec = manifest(table, same="old", other="new", fresh="new")
    ids = count()
    plan = plan_objects(spec, present, "s", lambda: f"new-{next(ids)}", prune_all)
    assert {change.name: change.action for change in plan.changes} == {
        "same": "unchanged",
        "other": "updated",
        "fresh": "created",
        "gone": "removed",
    }
    assert [(where, new.id, new.stack_id) for where, new in plan.create] == [(table, "new-0", "s")]
    assert [(where, row_id) for where, row_id, _ in plan.update] == [(table, "old-other")]
    assert [(one.table, one.row_id) for one in plan.delete] == [(table, "old-gone")]


@pytest.mark.parametrize("table", KINDS)
def test_a_name_of_another_stack_is_refused(table: str) -> None:
    present = {table: [row(table, "web", "another")]}
    with pytest.raises(
        AlreadyExists, match=f"{NOUNS[table]} 'web' already exists outside this stack"
    ):
        plan_objects(manifest(table, web="new"), present, "s", lambda: "id", prune_all)


def test_objects_of_other_stacks_are_left_alone() -> None:
    present = {table: [row(table, "web", "another")] for table in KINDS}
    plan = plan_objects(StackSpec(name="shop"), present, "s", lambda: "id", prune_all)
    assert not any((plan.create, plan.update, plan.delete, plan.changes))
