"""Copies what native commands and the autoscaler change into the stored Kubernetes objects.

It runs in the transaction of the change. The object and its native objects therefore never
disagree, and the controller has nothing to revert.
"""

from collections import defaultdict
from contextlib import suppress
from typing import Any

from swarmpy.core.auth.resources import object_permission
from swarmpy.core.model.kubernetes.kubernetes_object import (
    Object,
    display_name,
    encode_object,
    key_of,
    object_of,
)
from swarmpy.core.model.service import has_orphaned_pods
from swarmpy.errors import InvalidInput
from swarmpy.manager.auth.admission import CALLER
from swarmpy.manager.auth.namespaces import name_of
from swarmpy.manager.kubernetes.authors import add_author, current_author
from swarmpy.manager.kubernetes.derived import (
    TABLE_OF_KIND,
    Part,
    is_released,
    mark_applied,
    native_rows,
    owned_parts,
    owners_of,
    parts_of,
    request_hash,
)
from swarmpy.manager.kubernetes.interface import KubernetesBackend, ObjectSet
from swarmpy.manager.kubernetes.orphans import orphaned_service
from swarmpy.pb.objects_pb2 import KubernetesObject, Service
from swarmpy.rpc.call_warnings import warn
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def reflect_native_changes(backend: KubernetesBackend, tx: Transaction) -> list[str]:
    """Update or delete the rows whose native objects `tx` changes, unless it writes them too.

    Return the ids of the rows that may have changed.
    """
    if not tx.view.cluster.kubernetes_format:
        return []
    changed: defaultdict[str, list[tuple[str, Any]]] = defaultdict(list)
    for kind, table in TABLE_OF_KIND.items():
        writer = tx.table(table)
        for old, new in (*writer.written(), *((row, None) for row in writer.removed())):
            if old is None or new is None or _desired(old) != _desired(new):
                native: Any = new or old
                name = native.name if kind == "stack" else name_of(native)
                for owner in owners_of(tx.view, Part(kind, name)):
                    changed[owner.id].append((table, new))
    rows = tx.kubernetes_objects
    written = {row.id for _, row in rows.written()}
    reflected = []
    for row_id, natives in changed.items():
        row = rows.find(row_id)
        if row is not None and row_id not in written:
            _reflect(backend, tx, row, [(table, new) for table, new in natives if new is not None])
            reflected.append(row_id)
    return reflected


def _desired(row: Any) -> tuple[Any, ...]:
    spec = row.spec if hasattr(row, "spec") else row.labels
    return spec, getattr(row, "removing", False), getattr(row, "paused", False), is_released(row)


def _reflect(
    backend: KubernetesBackend,
    tx: Transaction,
    row: KubernetesObject,
    written: list[tuple[str, Any]],
) -> None:
    before, after = _views(tx, row, written)
    if not native_rows(after, owned_parts(row)[0]):
        tx.kubernetes_objects.delete(row.id)
    elif row.tombstone and (orphaned := orphaned_service(tx, row)):
        _keep_or_release_orphans(backend, tx, row, orphaned)
    elif written:
        obj = None if row.tombstone else backend.reflect(row, before, after)
        if obj is None:
            tx.kubernetes_objects.delete(row.id)
        elif encode_object(obj) != row.json:
            _update(backend, tx, row, obj)
        if obj is not None:
            _delete_removed_policies(tx, row, before, after)


def _keep_or_release_orphans(
    backend: KubernetesBackend, tx: Transaction, row: KubernetesObject, orphaned: Service
) -> None:
    """An orphaned service that a stack file redefines becomes an ordinary one."""
    if not backend.is_from_manifest(orphaned):
        tx.kubernetes_objects.delete(row.id)
        with tx.services.edit(orphaned.id) as service:
            service.orphaned = False
    elif has_orphaned_pods(orphaned):
        warn(
            f"{display_name(row)} was deleted, so its pods do not change until it is created again"
        )


def _views(
    tx: Transaction, row: KubernetesObject, written: list[tuple[str, Any]]
) -> tuple[View, View]:
    """Return a row's native objects and their stack, before and after the transaction."""
    before, after = View(), View()
    for part in (Part("stack", row.namespace), *owned_parts(row)):
        for native in native_rows(tx.view, part):
            table = TABLE_OF_KIND[part.kind]
            before.table(table).put(native.id, native)
            if (current := tx.table(table).find(native.id)) is not None:
                after.table(table).put(native.id, current)
    for table, native in written:
        after.table(table).put(native.id, native)
    return before, after


def _update(
    backend: KubernetesBackend, tx: Transaction, stored: KubernetesObject, obj: Object
) -> None:
    was_applied = _is_applied(backend, tx.view, stored)
    with tx.kubernetes_objects.edit(stored.id) as row:
        row.json = encode_object(obj)
        row.generation += 1
        if current_author().user and _without_replicas(obj) != _without_replicas(object_of(stored)):
            add_author(row, current_author())
        if was_applied:
            with suppress(InvalidInput):  # the controller reports it
                objects = ObjectSet(tx.view, {key_of(row): row})
                derivation = backend.derive(row, objects)
                request = derivation.request
                if request and not derivation.waiting and parts_of(request) == owned_parts(row):
                    mark_applied(row, derivation)


def _is_applied(backend: KubernetesBackend, view: View, row: KubernetesObject) -> bool:
    try:
        request = backend.derive(row, ObjectSet(view)).request
    except InvalidInput:
        return False
    return request is not None and request_hash(request) == row.derived_hash


def _delete_removed_policies(
    tx: Transaction, row: KubernetesObject, before: View, after: View
) -> None:
    """Delete the autoscaler or budget that a native command took off a service."""
    kinds = {
        "autoscale": ("autoscaling", "HorizontalPodAutoscaler"),
        "disruption": ("policy", "PodDisruptionBudget"),
    }
    for old in before.services:
        new = after.services.find(old.id)
        for field, (group, kind) in kinds.items():
            if new is None or not old.spec.HasField(field) or new.spec.HasField(field):  # type: ignore[arg-type]
                continue
            name = getattr(old.spec, field).name.removeprefix(f"{row.namespace}_")
            policy = ObjectSet(tx.view).get(group, kind, row.namespace, name)
            if policy is not None and _may_delete(tx, policy):
                tx.kubernetes_objects.delete(policy.id)


def _may_delete(tx: Transaction, row: KubernetesObject) -> bool:
    call = CALLER.get()
    is_allowed = call is None or call.authorize(tx.view).allows(object_permission("delete", row))
    return is_allowed and tx.kubernetes_objects.find(row.id) is not None


def _without_replicas(obj: Object) -> Object:
    """Return what a derivation depends on, apart from the scale."""
    metadata = {key: obj["metadata"].get(key) for key in ("labels", "annotations")}
    return {**obj, "metadata": metadata, "spec": {**obj.get("spec", {}), "replicas": None}}
