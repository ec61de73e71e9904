"""Encodes each volume as a PersistentVolumeClaim and, once it is on a node, a PersistentVolume."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.model.volumes import names_of
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME, field_text
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty, timestamp
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_DELETE, VOLUME_SCOPE_NODE, VOLUME_SCOPE_SLOT

BOUND_LABEL = "swarmpy.io/persistent-volume"
"""On a native volume: the name of the PersistentVolume that its claim is bound to."""
FORMER_NAME = "swarmpy.io/former-name"
"""On a StatefulSet's claim: the name that the first release gave it, which still finds it."""


def _is_template(volume: Volume) -> bool:
    """Return whether the volume is only the template for per-slot volumes."""
    return volume.spec.scope == VOLUME_SCOPE_SLOT and not volume.service_id


def _volume_name(volume: Volume) -> str:
    """Return the name of the PersistentVolume that a claim is bound to, or ""."""
    return volume.spec.labels.get(BOUND_LABEL) or (volume.id if volume.node_ids else "")


def claims(swarm: ClusterView) -> Iterator[Object]:
    for volume in swarm.sources("volumes"):
        if not _is_template(volume):
            yield _claim(swarm, volume)


def _claim(swarm: ClusterView, volume: Volume) -> Object:
    meta = metadata(
        volume,
        swarm.name(names_of(volume)[-1], volume.stack_id),
        namespace=swarm.namespace(volume.stack_id),
        labels=volume.spec.labels,
    )
    if len(names_of(volume)) > 1:
        meta["annotations"] = {FORMER_NAME: swarm.name(volume.spec.name, volume.stack_id)}
    if volume.removing:
        meta["deletionTimestamp"] = timestamp(volume.updated_at_ms)
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": meta,
        "spec": {
            "accessModes": [_access_mode(volume)],
            "storageClassName": volume.spec.driver or "local",
            **omit_empty(volumeName=_volume_name(volume)),
        },
        "status": {"phase": "Bound" if _volume_name(volume) else "Pending"},
    }


def volumes(swarm: ClusterView) -> Iterator[Object]:
    for volume in swarm.sources("volumes"):
        if _volume_name(volume) and not _is_template(volume):
            yield _volume(swarm, volume)


def _volume(swarm: ClusterView, volume: Volume) -> Object:
    namespace, name = (
        swarm.namespace(volume.stack_id),
        swarm.name(names_of(volume)[-1], volume.stack_id),
    )
    keeps = volume.spec.when_deleted != VOLUME_RETENTION_DELETE
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": metadata(volume, _volume_name(volume)),
        "spec": {
            "accessModes": [_access_mode(volume)],
            "persistentVolumeReclaimPolicy": "Retain" if keeps else "Delete",
            "storageClassName": volume.spec.driver or "local",
            "claimRef": {"namespace": namespace, "name": name},
            "nodeNames": [swarm.node_name(node_id) for node_id in volume.node_ids],
        },
        "status": {"phase": "Released" if volume.removing else "Bound"},
    }


def _access_mode(volume: Volume) -> str:
    return "ReadWriteMany" if volume.spec.scope == VOLUME_SCOPE_NODE else "ReadWriteOnce"


def _modes(obj: Object, _now_s: float) -> str:
    short = {
        "ReadWriteMany": "RWX",
        "ReadWriteOnce": "RWO",
        "ReadOnlyMany": "ROX",
        "ReadWriteOncePod": "RWOP",
    }
    return ",".join(short.get(mode, mode) for mode in obj["spec"].get("accessModes", ()))


def _phase(obj: Object, _now_s: float) -> str:
    return "Terminating" if "deletionTimestamp" in obj["metadata"] else obj["status"]["phase"]


def _claimed_by(obj: Object, _now_s: float) -> str:
    claim = obj["spec"].get("claimRef")
    return f"{claim.get('namespace', '')}/{claim.get('name', '')}" if claim else ""


_CLASS = Column("STORAGECLASS", lambda obj, _: obj["spec"].get("storageClassName", ""))
CLAIM_COLUMNS = (
    NAME,
    Column("STATUS", _phase),
    Column("VOLUME", lambda obj, _: field_text(obj, "spec", "volumeName")),
    Column("ACCESS MODES", _modes),
    _CLASS,
    AGE,
)
VOLUME_COLUMNS = (
    NAME,
    Column("ACCESS MODES", _modes),
    Column("RECLAIM POLICY", lambda obj, _: obj["spec"]["persistentVolumeReclaimPolicy"]),
    Column("STATUS", _phase),
    Column("CLAIM", _claimed_by),
    _CLASS,
    AGE,
    Column("NODES", lambda obj, _: ",".join(obj["spec"].get("nodeNames", ())), wide=True),
)
