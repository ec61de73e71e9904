"""The scale subresource of workloads."""

from __future__ import annotations

from collections.abc import Callable

from swarmpy.core.validation.errors import REPLICAS_MAX
from swarmpy.errors import InvalidInput, NotFound
from swarmpy.kubernetes.decode.load import UNKNOWN_FIELD, UnknownFields
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import selector_text

METADATA = ("name", "namespace", "uid", "resourceVersion")
HAS_REPLICAS = frozenset({"Deployment", "ReplicaSet", "ReplicationController", "StatefulSet"})
SCALABLE = HAS_REPLICAS | {"DaemonSet", "Job"}
"""Kinds that are services. Whether a particular one can be scaled depends on its mode."""


def scale_of(obj: Object) -> Object:
    """Return the scale subresource of a workload. Raises NotFound for other kinds."""
    if obj["kind"] not in SCALABLE:
        raise NotFound(f"a {obj['kind']} has no scale subresource")
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {name: obj["metadata"][name] for name in METADATA if name in obj["metadata"]},
        "spec": {"replicas": obj["spec"].get("replicas", 0)},
        "status": {
            "replicas": obj.get("status", {}).get("replicas", 0),
            "selector": selector_text(obj),
        },
    }


def requested_replicas(
    scale: Object, unknown_fields: UnknownFields, warn: Callable[[str], object]
) -> int:
    """Return the replica count of a submitted Scale. Raises InvalidInput."""
    spec = scale.get("spec", {})
    unknown = sorted(scale.keys() - {"apiVersion", "kind", "metadata", "spec", "status"})
    for name in (*unknown, *(f"spec.{name}" for name in spec if name != "replicas")):
        if unknown_fields is UnknownFields.REJECT:
            raise InvalidInput(f"unknown field {name!r} in Scale", remedy="set spec.replicas")
        if unknown_fields is UnknownFields.WARN:
            warn(f"{UNKNOWN_FIELD} {name!r}")
    replicas = spec.get("replicas", 0)
    if type(replicas) is not int or not 0 <= replicas <= REPLICAS_MAX:
        raise InvalidInput(
            f"spec.replicas: found {replicas!r}, expected a whole number from 0 to {REPLICAS_MAX}"
        )
    return replicas
