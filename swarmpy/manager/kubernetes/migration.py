"""Stores Kubernetes objects for the native objects that ApplyObjects created.

The first release stored nothing else, and the SDK still has that call. Native objects are not
changed: each new row is recorded as already applied, so no pod restarts.
"""

from typing import Final

from swarmpy.core.model.kubernetes.kubernetes_object import FORMAT, Object, encode_object, key_of
from swarmpy.errors import InvalidInput
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.kubernetes.apply import record_format
from swarmpy.manager.kubernetes.authors import MIGRATED
from swarmpy.manager.kubernetes.derived import (
    KIND_OF_TABLE,
    TABLE_OF_KIND,
    Part,
    assume_applied,
    native_rows,
    owners_of,
    parts_of,
    specs_in,
)
from swarmpy.manager.kubernetes.interface import KubernetesBackend, ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject
from swarmpy.store.transaction import Transaction

ROWS_MAX: Final = 50
"""Rows per transaction, which bounds how long the event loop is held."""
EXACT_TABLES: Final = frozenset({"routes", "network_policies", "roles", "role_bindings"})
"""These control access and are replaced as a whole, so their derivation must be exact."""


def migrate(
    ctx: ManagerContext, backend: KubernetesBackend, namespace: str, tx: Transaction
) -> int:
    """Add rows for some objects of a namespace, and return how many.

    An object whose derivation would not be the existing native objects gets no row. It remains a
    computed view until a client writes it.
    """
    view, objects = tx.view, ObjectSet(tx.view)
    unmigrated = list(backend.unmigrated(view, namespace))
    if not unmigrated:
        return 0
    for obj in unmigrated:
        row = _new_row(ctx, backend, obj, objects)
        if not view.kubernetes_objects.by("key", key_of(row)):
            objects.written[key_of(row)] = row
    count = 0
    for row in filter(None, list(objects.written.values())):
        if count >= ROWS_MAX or tx.is_full:
            break
        if _adopt(backend, row, objects):
            record_format(tx)
            tx.kubernetes_objects.create(row)
            count += 1
    return count


def _new_row(
    ctx: ManagerContext, backend: KubernetesBackend, obj: Object, objects: ObjectSet
) -> KubernetesObject:
    group, metadata = obj["apiVersion"].rpartition("/")[0], obj["metadata"]
    return KubernetesObject(
        id=ctx.ids.new_id(),
        format=FORMAT,
        group=group,
        kind=obj["kind"],
        resource=backend.resource_of(group, obj["kind"], objects)[0],
        namespace=metadata.get("namespace", ""),
        name=metadata["name"],
        json=encode_object(obj),
        generation=1,
        observed_generation=1,
        authors=[MIGRATED],
        migrated_from_ms=ctx.now_ms,
    )


def _adopt(backend: KubernetesBackend, row: KubernetesObject, objects: ObjectSet) -> bool:
    """Make a row the owner of its native objects. Return False if they do not match."""
    view = objects.view
    try:
        derivation = backend.derive(row, objects)
    except InvalidInput:
        return False
    if derivation.request is None:
        return not derivation.waiting
    parts = [part for part in parts_of(derivation.request) if part.kind in TABLE_OF_KIND]
    if any(owners_of(view, part) or not native_rows(view, part) for part in parts):
        return False
    for table, spec in specs_in(derivation.request):
        if table in EXACT_TABLES:
            [stored] = native_rows(view, Part(KIND_OF_TABLE[table], spec.name))
            if stored.spec != spec:
                return False
    if parts:
        main = native_rows(view, parts[0])[-1]
        if main.id not in view.kubernetes_objects:
            row.id = main.id  # the uid that clients have seen
        row.migrated_from_ms = main.created_at_ms or row.migrated_from_ms
    assume_applied(backend, row, derivation, objects)
    row.has_migrated_template = bool(row.template_hash)
    row.waiting = derivation.waiting
    return True
