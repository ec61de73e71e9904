"""Finds deleted ConfigMaps and Secrets. Their versions stay stored while workloads use them."""

from swarmpy.core.findings.causes import coded
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.references import required_files
from swarmpy.pb.causes_pb2 import CAUSE_CONFIG
from swarmpy.pb.objects_pb2 import KubernetesObject, Task
from swarmpy.store.view import View
from swarmpy.store.watch import RowChange


def deleted_file(view: View, table: str, name: str) -> KubernetesObject | None:
    """Return the tombstone of the object that a config or secret was derived from, if any."""
    owners = view.kubernetes_objects.by("derived", f"{table.removesuffix('s')}/{name}")
    return next(filter(_is_deleted_file, owners), None)


def deleted_file_reason(view: View, task: Task) -> str:
    """Name the deleted objects without which a pod cannot start. Return "" if there are none."""
    files = required_files(task.spec) if follows_kubernetes_rules(task.spec) else ()
    rows = filter(None, (deleted_file(view, kind, one.name) for kind, one in files))
    reason = "; ".join(sorted({f'{row.kind.lower()} "{row.name}" not found' for row in rows}))
    return reason and coded(CAUSE_CONFIG, reason)


def deletes_or_restores_file(change: RowChange) -> bool:
    return _is_deleted_file(change.old) != _is_deleted_file(change.new)


def _is_deleted_file(row: KubernetesObject | None) -> bool:
    return row is not None and row.tombstone and row.kind in {"ConfigMap", "Secret"}
