"""Identifies the objects that every cluster has, although nothing stores them."""

from swarmpy.core.model.kubernetes.kubernetes_object import TABLE, resource_version
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.metadata import omit_empty, sorted_by_key, timestamp

UID_PREFIX = "built-in-"
ALWAYS_PRESENT = frozenset({"Endpoints", "EndpointSlice", "Service", "ServiceAccount"})
"""Kinds whose built-in objects Kubernetes creates again when they are deleted."""


def built_in_metadata(
    swarm: ClusterView, kind: str, name: str, namespace: str = "", **more: Object
) -> Object:
    """Return the metadata of a built-in object. Its uid differs between clusters."""
    uid = "-".join(filter(None, (swarm.cluster_id, kind.lower(), namespace, name)))
    return {
        "name": name,
        **omit_empty(namespace=namespace),
        "uid": UID_PREFIX + uid,
        "resourceVersion": resource_version(1),
        "creationTimestamp": timestamp(swarm.cluster_created_at_ms),
        **{key: sorted_by_key(value) for key, value in more.items()},
    }


def is_built_in(obj: Object) -> bool:
    return str(obj["metadata"]["uid"]).startswith(UID_PREFIX)


def is_always_present(obj: Object) -> bool:
    """Return whether deleting an object succeeds without any effect."""
    return obj["kind"] in ALWAYS_PRESENT and is_built_in(obj)


def is_kept_by_swarm(swarm: ClusterView, obj: Object) -> bool:
    """Return whether a deletion of all objects of a kind leaves this one out."""
    is_computed = obj["kind"] in {"Endpoints", "EndpointSlice", "Event"}
    return is_built_in(obj) or (is_computed and swarm.find(TABLE, obj["metadata"]["uid"]) is None)


def is_placeholder(obj: Object) -> bool:
    """Return whether creating or changing an object stores a real one in its place."""
    return obj["kind"] in {"IngressClass", "ServiceAccount", "StorageClass"} and is_built_in(obj)


def as_deleted(obj: Object) -> Object:
    """Return an object for the reply to its deletion.

    kubectl waits until no object has the uid in the reply, so one that stays gets another uid.
    """
    if not is_always_present(obj):
        return obj
    return obj | {"metadata": obj["metadata"] | {"uid": f"{obj['metadata']['uid']}-deleted"}}
