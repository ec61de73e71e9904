"""LimitRange and ResourceQuota admission for objects that are written directly.

The pods of a workload are checked when it is derived, so the workload itself is always accepted.
"""

from __future__ import annotations

from swarmpy.core.model.kubernetes_object import Object
from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.controllers.native_limits import volumes_and_services
from swarmpy.kubernetes.controllers.quota import pod_usage, pods_in
from swarmpy.kubernetes.controllers.stored import content
from swarmpy.kubernetes.machinery.admission import (
    Usage,
    apply_limit_ranges,
    check_claim_limits,
    check_quota,
    quota_usage,
    with_pools,
)
from swarmpy.kubernetes.machinery.schema import find_resource
from swarmpy.manager.kubernetes.interface import ObjectSet


def admit(obj: Object, old: Object | None, objects: ObjectSet, plural: str = "") -> Object:
    """Return the object to store: a new Pod gets the default resources of its namespace.

    Pass `plural` for a custom resource.

    Raises:
        PermissionDenied: the object violates a LimitRange or exceeds a quota.
    """
    namespace = obj["metadata"].get("namespace", "")
    if not namespace:
        return obj
    resource = find_resource(obj["apiVersion"], obj["kind"])
    plural = resource.plural if resource else plural
    try:
        obj = _apply_limit_ranges(obj, old, objects)
        if old is None or _core_kind(obj) in {"Service", "PersistentVolumeClaim"}:
            for quota in map(content, objects.list("", "ResourceQuota", namespace)):
                check_quota(quota, _used(quota, obj, plural, objects), obj, old, plural)
    except PermissionDenied as error:
        raise PermissionDenied(
            f'{plural} "{obj["metadata"]["name"]}" is forbidden: {error.message}',
            remedy=f"see the limits: kubectl describe limitrange,quota -n {namespace}",
        ) from error
    return obj


def _core_kind(obj: Object) -> str:
    return str(obj["kind"]) if obj["apiVersion"] == "v1" else ""


def _apply_limit_ranges(obj: Object, old: Object | None, objects: ObjectSet) -> Object:
    kind = _core_kind(obj)
    if kind not in {"Pod", "PersistentVolumeClaim"}:
        return obj
    ranges = [content(row) for row in objects.list("", "LimitRange", obj["metadata"]["namespace"])]
    if ranges and kind == "Pod" and old is None:
        return {**obj, "spec": apply_limit_ranges(obj["spec"], ranges)}
    if kind == "PersistentVolumeClaim" and (old is None or old["spec"] != obj["spec"]):
        check_claim_limits(obj, ranges)
    return obj


def _used(quota: Object, obj: Object, plural: str, objects: ObjectSet) -> Usage:
    """Return the usage by objects of this kind. No other kind uses the same resources."""
    namespace, group = obj["metadata"]["namespace"], obj["apiVersion"].rpartition("/")[0]
    if _core_kind(obj) == "Pod":
        return pod_usage(quota, pods_in(namespace, objects, before=None))
    rows = objects.list(group, obj["kind"], namespace)
    if _core_kind(obj) == "PersistentVolumeClaim":
        claims = list(map(content, rows))
        return quota_usage(
            quota, with_pools(namespace, claims, *volumes_and_services(objects.view, namespace))
        )
    if _core_kind(obj):
        return quota_usage(quota, map(content, rows))
    return {f"count/{plural}.{group}": str(len(rows))}
