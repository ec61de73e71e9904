"""Encodes each volume as a PersistentVolumeClaim and, once it is on a node, a PersistentVolume."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.kubernetes.encode.cluster import Object, Swarm
from swarmpy.kubernetes.encode.columns import AGE, NAME, text
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import given, metadata, timestamp
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_DELETE, VOLUME_SCOPE_NODE, VOLUME_SCOPE_SLOT


def _is_template(row: Volume) -> bool:
    """Return whether the volume is only the template for per-slot volumes."""
    return row.spec.scope == VOLUME_SCOPE_SLOT and not row.service_id


def claims(swarm: Swarm) -> Iterator[Object]:
    for row in swarm.rows("volumes"):
        if not _is_template(row):
            yield _claim(swarm, row)


def _claim(swarm: Swarm, row: Volume) -> Object:
    about = metadata(
        row,
        swarm.name(row.spec.name, row.stack_id),
        namespace=swarm.namespace(row.stack_id),
        labels=row.spec.labels,
    )
    if row.removing:
        about["deletionTimestamp"] = timestamp(row.updated_at_ms)
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": about,
        "spec": {
            "accessModes": [_access(row)],
            "storageClassName": row.spec.driver or "local",
            **given(volumeName=row.id if row.node_ids else ""),
        },
        "status": {"phase": "Bound" if row.node_ids else "Pending"},
    }


def volumes(swarm: Swarm) -> Iterator[Object]:
    for row in swarm.rows("volumes"):
        if row.node_ids and not _is_template(row):
            yield _volume(swarm, row)


def _volume(swarm: Swarm, row: Volume) -> Object:
    namespace, name = swarm.namespace(row.stack_id), swarm.name(row.spec.name, row.stack_id)
    keeps = row.spec.when_deleted != VOLUME_RETENTION_DELETE
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": metadata(row, row.id),
        "spec": {
            "accessModes": [_access(row)],
            "persistentVolumeReclaimPolicy": "Retain" if keeps else "Delete",
            "storageClassName": row.spec.driver or "local",
            "claimRef": {"namespace": namespace, "name": name},
            "nodeNames": [swarm.node_name(node_id) for node_id in row.node_ids],
        },
        "status": {"phase": "Released" if row.removing else "Bound"},
    }


def _access(row: Volume) -> str:
    return "ReadWriteMany" if row.spec.scope == VOLUME_SCOPE_NODE else "ReadWriteOnce"


def _modes(one: Object, _now_s: float) -> str:
    short = {"ReadWriteMany": "RWX", "ReadWriteOnce": "RWO"}
    return ",".join(short[mode] for mode in one["spec"]["accessModes"])


def _phase(one: Object, _now_s: float) -> str:
    return "Terminating" if "deletionTimestamp" in one["metadata"] else one["status"]["phase"]


def _claimed_by(one: Object, _now_s: float) -> str:
    claim = one["spec"]["claimRef"]
    return f"{claim['namespace']}/{claim['name']}"


_CLASS = Column("STORAGECLASS", lambda one, _: one["spec"]["storageClassName"])
CLAIM_COLUMNS = (
    NAME,
    Column("STATUS", _phase),
    Column("VOLUME", lambda one, _: text(one, "spec", "volumeName")),
    Column("ACCESS MODES", _modes),
    _CLASS,
    AGE,
)
VOLUME_COLUMNS = (
    NAME,
    Column("ACCESS MODES", _modes),
    Column("RECLAIM POLICY", lambda one, _: one["spec"]["persistentVolumeReclaimPolicy"]),
    Column("STATUS", _phase),
    Column("CLAIM", _claimed_by),
    _CLASS,
    AGE,
    Column("NODES", lambda one, _: ",".join(one["spec"]["nodeNames"]), wide=True),
)
