"""Finds the objects of a namespace that its deployments declared. Only those may be removed.

The last revision names most of them. The others were dropped from the file and still exist, such as
a secret that a rollback may need. They can outlive every revision that named them, so
`Stack.dropped` holds their ids.
"""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from swarmpy.core.container.templates.template import STACK_LABEL
from swarmpy.core.model.service import is_one_off
from swarmpy.core.stack.objects import NOUNS
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.history.stack_revisions import revisions_of
from swarmpy.manager.queries.stack_state import STANDALONE_TABLES
from swarmpy.pb.objects_pb2 import Stack, StackRevision
from swarmpy.pb.specs_pb2 import StackSpec
from swarmpy.store.view import View

type Key = tuple[str, str]
"""The kind and name of an object."""

_TABLES: Mapping[str, str] = {**STANDALONE_TABLES, **{kind: table for table, kind in NOUNS.items()}}
_REMOVED_WHEN_UNUSED = frozenset({"network", "config", "secret"})


def listed_in(spec: StackSpec) -> set[Key]:
    """Return the objects of a spec, except its volumes, which no deployment removes."""
    return {(kind, item.name) for kind, table in _TABLES.items() for item in getattr(spec, table)}


def declared_objects(view: View, stack: Stack) -> dict[Key, list[str]]:
    """Return the existing objects that deployments declared, each with the ids of its rows."""
    last = next(reversed(revisions_of(view, stack.id)), StackRevision())
    listed, dropped = listed_in(last.spec), set(stack.dropped.ids)

    def is_declared(key: Key, row: Any) -> bool:
        is_older = row.created_at_ms <= last.created_at_ms
        if row.id in dropped:
            return True
        if key in listed:  # unless it was removed since, and kubectl has reused its name
            return is_older or not is_from_kubernetes(view, key)
        if is_from_kubernetes(view, key):
            return False
        # Until release 0.3, a deployment left nothing else behind and kept no record.
        is_left_over = is_older and key[0] in _REMOVED_WHEN_UNUSED and not stack.HasField("dropped")
        return is_left_over or row.spec.labels.get(STACK_LABEL) == stack.name  # docker stack deploy

    found: dict[Key, list[str]] = {}
    for kind, table in _TABLES.items():
        for row in view.table(table).by("stack_id", stack.id):
            key = kind, name_of(row)
            if not getattr(row, "standalone", False) and is_declared(key, row):
                found.setdefault(key, []).append(row.id)
    return found


def is_from_kubernetes(view: View, key: Key) -> bool:
    """Return whether a stored Kubernetes object defines a native one."""
    return bool(view.kubernetes_objects.by("derived", "/".join(key)))


def from_kubernetes(view: View, keys: Collection[Key]) -> list[Key]:
    """Return the keys for which `is_from_kubernetes` is true, with one index lookup."""
    by_value = dict(zip(map("/".join, keys), keys, strict=True))
    return [by_value[value] for value in view.kubernetes_objects.among("derived", by_value)]


def removed_undeclared(
    view: View, stack: Stack, *kinds: str, keeps_namespace: bool
) -> Iterator[Any]:
    """Yield the objects of these kinds that go with a stack, but that no deployment declared."""
    declared = declared_objects(view, stack)
    for kind in kinds:
        for row in view.table(_TABLES[kind]).by("stack_id", stack.id):
            is_run = kind == "service" and (row.cron_job_id or is_one_off(row))
            is_unaffected = getattr(row, "removing", False) or (keeps_namespace and row.standalone)
            if not (is_run or is_unaffected or (kind, name_of(row)) in declared):
                yield row
