"""The scale subresource of workloads."""

from __future__ import annotations

from swarmpy.errors import NotFound
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.columns import NOTHING, selector

METADATA = ("name", "namespace", "uid", "resourceVersion")
SCALABLE = frozenset(
    {"DaemonSet", "Deployment", "Job", "ReplicaSet", "ReplicationController", "StatefulSet"}
)
"""Kinds that are services. Whether a particular one can be scaled depends on its mode."""


def scale_of(one: Object) -> Object:
    """Return the scale subresource of a workload. Raises NotFound for other kinds."""
    if one["kind"] not in SCALABLE:
        raise NotFound(f"a {one['kind']} has no scale subresource")
    labels = one["spec"].get("selector", {}).get("matchLabels", {})
    return {
        "kind": "Scale",
        "apiVersion": "autoscaling/v1",
        "metadata": {name: one["metadata"][name] for name in METADATA},
        "spec": {"replicas": one["spec"].get("replicas", 0)},
        "status": {
            "replicas": one["status"].get("replicas", 0),
            "selector": selector(labels).removesuffix(NOTHING),
        },
    }
