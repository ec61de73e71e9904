"""Finds the objects of a namespace that its deployments declared. Only those may be removed.

The last revision names most of them. The others were dropped from the file and still exist, such as
a secret that a rollback may need. They can outlive every revision that named them, so
`Stack.dropped` holds their ids.
"""

from collections.abc import Collection, Mapping
from typing import Any

from swarmpy.core.model.service import STACK_LABEL, is_one_off
from swarmpy.core.model.volumes import data_kind, mounted_volumes
from swarmpy.core.stack.objects import NOUNS
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.deploy.history.stored import releases_of
from swarmpy.manager.queries.stack_state import STANDALONE_TABLES
from swarmpy.pb.objects_pb2 import Stack, StackRevision, Volume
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
    last = next(reversed(releases_of(view, stack.id)), StackRevision())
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


def is_claimed(view: View, volume: Volume) -> bool:
    """Return whether a volume is that of a Kubernetes claim, or of a claim's template."""
    name = volume.made_like or volume.spec.name
    if volume.HasField("claim") or is_from_kubernetes(view, ("volume", name)):
        return True
    # Until release 0.7, a template could lack `claim`. Its StatefulSet then shows what it is.
    if not (volume.made_like or data_kind(volume).is_template):
        return False
    return any(
        name in mounted_volumes(row.spec.task)
        and is_from_kubernetes(view, ("service", row.spec.name))
        for row in view.services.by("stack_id", volume.stack_id)
    )


def foreign_objects(view: View, stack: Stack) -> set[Key]:
    """Return the native objects of a namespace that are not from its stack's file.

    A command, a program, kubectl or Helm has created them, so the stack's removal leaves them.
    """
    found = set()
    for kind, table in _TABLES.items():
        for row in view.table(table).by("stack_id", stack.id):
            # A run goes with its cron job or its service.
            is_run = kind == "service" and (row.cron_job_id or is_one_off(row))
            if not (is_run or getattr(row, "removing", False)):
                found.add((kind, name_of(row)))
    return found - declared_objects(view, stack).keys()


def has_foreign_content(view: View, stack: Stack) -> bool:
    """Return whether anything is left in a namespace once its stack's objects are gone."""
    volumes = (row for row in view.volumes.by("stack_id", stack.id) if not row.removing)
    if any(row.standalone or is_claimed(view, row) for row in volumes):
        return True
    # An Event only describes another object.
    objects = view.kubernetes_objects.by("namespace", stack.name)
    if any(not row.tombstone and row.kind != "Event" for row in objects):
        return True
    return bool(foreign_objects(view, stack))
