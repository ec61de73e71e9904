"""The scale subresource of workloads."""

from __future__ import annotations

from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import NO_VALUE, format_selector

METADATA = ("name", "namespace", "uid", "resourceVersion")
SCALABLE = frozenset(
    {"DaemonSet", "Deployment", "Job", "ReplicaSet", "ReplicationController", "StatefulSet"}
)
"""Kinds that are services. Whether a particular one can be scaled depends on its mode."""


def scale_of(obj: Object) -> Object:
    """Return the scale subresource of a workload. Raises NotFound for other kinds."""
    if obj["kind"] not in SCALABLE:
        raise NotFound(f"a {obj['kind']} has no scale subresource")
    labels = obj["spec"].get("selector", {}).get("matchLabels", {})
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {name: obj["metadata"][name] for name in METADATA},
        "spec": {"replicas": obj["spec"].get("replicas", 0)},
        "status": {
            "replicas": obj["status"].get("replicas", 0),
            "selector": format_selector(labels).removesuffix(NO_VALUE),
        },
    }
