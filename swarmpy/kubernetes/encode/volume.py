"""Encodes each volume as a PersistentVolumeClaim and, once it is on a node, a PersistentVolume."""

import json
from collections.abc import Iterator

from swarmpy.core.model.kubernetes.claims import (
    BOUND_LABEL,
    LOCAL_CLASS,
    LOCAL_PROVISIONER,
    PROVISIONED_BY,
    claim_of,
    has_external_files,
    is_retained,
    persistent_volume_name,
)
from swarmpy.core.model.volumes import POLICY_FIELDS, data_kind, is_derived, names_of
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME, field_text
from swarmpy.kubernetes.encode.kind import Column
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty, timestamp
from swarmpy.pb.objects_pb2 import Volume

EXTERNAL_SOURCES = frozenset({"nfs", "hostPath", "local"})
"""The sources whose files are never deleted."""
FORMER_NAME = "swarmpy.io/former-name"
"""On a StatefulSet's claim: the name that the first release gave it, which still finds it."""


def reclaim_policy(volume: Object) -> str:
    """Return the policy that applies to a PersistentVolume, "Retain" or "Delete"."""
    spec = volume["spec"]
    deletes = spec.get("persistentVolumeReclaimPolicy") == "Delete"
    return "Delete" if deletes and EXTERNAL_SOURCES.isdisjoint(spec) else "Retain"


def _class_name(volume: Volume) -> str:
    return volume.claim.storage_class or volume.spec.driver or LOCAL_CLASS


def claims(swarm: ClusterView) -> Iterator[Object]:
    """A volume that has outlived its namespace has no claim until a stack adopts it."""
    for volume in swarm.sources("volumes"):
        if data_kind(volume).is_template or volume.claim.released or is_derived(volume):
            continue
        namespace, _ = claim_of(volume, swarm.find("stacks", volume.stack_id))
        if namespace == swarm.namespace(volume.stack_id):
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
    if not volume.HasField("claim") and any(map(volume.spec.HasField, POLICY_FIELDS)):
        meta.setdefault("annotations", {}).update(_policies(volume, meta["namespace"]))
    if volume.removing:
        meta["deletionTimestamp"] = timestamp(volume.updated_at_ms)
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolumeClaim",
        "metadata": meta,
        "spec": {
            "accessModes": [_access_mode(volume)],
            "storageClassName": _class_name(volume),
            **omit_empty(volumeName=persistent_volume_name(volume)),
        },
        "status": {"phase": "Bound" if persistent_volume_name(volume) else "Pending"},
    }


def _policies(volume: Volume, namespace: str) -> dict[str, str]:
    """Return the annotations that state a native volume's backup and standby settings."""
    from swarmpy.kubernetes.decode.volume_policies import POLICY_KEYS  # noqa: PLC0415  slow to import
    from swarmpy.manifest.export.stack import export_policies  # noqa: PLC0415

    policies = export_policies(volume.spec, lambda name: name.removeprefix(f"{namespace}_"))
    return {
        key: json.dumps(policies[name]) for name, key in POLICY_KEYS.items() if name in policies
    }


def volumes(swarm: ClusterView) -> Iterator[Object]:
    for volume in swarm.sources("volumes"):
        is_unbound = volume.removing and BOUND_LABEL in volume.spec.labels
        if persistent_volume_name(volume) and not (
            data_kind(volume).is_template or is_unbound or is_derived(volume)
        ):
            yield _volume(swarm, volume)


def _volume(swarm: ClusterView, volume: Volume) -> Object:
    namespace, name = claim_of(volume, swarm.find("stacks", volume.stack_id))
    keeps = is_retained(volume) or has_external_files(volume)
    meta = metadata(volume, persistent_volume_name(volume))
    if BOUND_LABEL not in volume.spec.labels:
        meta["annotations"] = {PROVISIONED_BY: LOCAL_PROVISIONER}
    return {
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": meta,
        "spec": {
            "accessModes": [_access_mode(volume)],
            "persistentVolumeReclaimPolicy": "Retain" if keeps else "Delete",
            "storageClassName": _class_name(volume),
            "claimRef": {"namespace": namespace, "name": name},
            "nodeNames": [swarm.node_name(node_id) for node_id in volume.node_ids],
        },
        "status": {"phase": "Released" if volume.removing or volume.claim.released else "Bound"},
    }


def _access_mode(volume: Volume) -> str:
    return "ReadWriteMany" if data_kind(volume).is_plain else "ReadWriteOnce"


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
    Column("RECLAIM POLICY", lambda obj, _: reclaim_policy(obj)),
    Column("STATUS", _phase),
    Column("CLAIM", _claimed_by),
    _CLASS,
    AGE,
    Column("NODES", lambda obj, _: ",".join(obj["spec"].get("nodeNames", ())), wide=True),
)
