"""Admission of objects that are written directly: LimitRanges, ResourceQuotas and protection.

The pods of a workload are checked when it is derived, so the workload itself is always accepted.
"""

from swarmpy.core.model.kubernetes.kubernetes_index import section_at
from swarmpy.core.model.kubernetes.kubernetes_object import Object, is_gateway_route
from swarmpy.core.storage.policy_changes import kept_by_rollback
from swarmpy.errors import PermissionDenied
from swarmpy.kubernetes.controllers.ingress import check_ingress_change, warn_without_gateway
from swarmpy.kubernetes.controllers.native_limits import volumes_and_services
from swarmpy.kubernetes.controllers.quota import pod_usage, pods_in
from swarmpy.kubernetes.controllers.restrictions import check_change
from swarmpy.kubernetes.controllers.stored import content
from swarmpy.kubernetes.decode.volume_policies import POLICY_KEYS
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
from swarmpy.rpc.call_warnings import warn


def admit(obj: Object, old: Object | None, objects: ObjectSet, plural: str = "") -> Object:
    """Return the object to store: a new Pod gets the default resources of its namespace.

    Pass `plural` for a custom resource.

    Raises:
        PermissionDenied: the object violates a LimitRange or exceeds a quota.
    """
    namespace = obj["metadata"].get("namespace", "")
    if not namespace:
        return obj
    if old is not None and _core_kind(obj) == "PersistentVolumeClaim":
        obj = _keep_protection(obj, old, objects)
    if old is not None and (obj["apiVersion"], obj["kind"]) == ("networking.k8s.io/v1", "Ingress"):
        check_ingress_change(obj, old, objects)
    if old is not None:
        check_change(obj, old, objects)
    if is_gateway_route(obj["apiVersion"].rpartition("/")[0], obj["kind"]):
        warn_without_gateway(obj, objects)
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


def _keep_protection(claim: Object, old: Object, objects: ObjectSet) -> Object:
    """Undo what `helm rollback` changes in a claim's backup and standby annotations.

    Helm stores its release in a Secret with a pending status before it changes any object.
    """
    metadata = claim["metadata"]
    before, after = (dict(section_at(one, ("metadata", "annotations"))) for one in (old, claim))
    changed = {name: key for name, key in POLICY_KEYS.items() if before.get(key) != after.get(key)}
    if not changed or not (release := before.get("meta.helm.sh/release-name")):
        return claim
    secrets = objects.list("", "Secret", before.get("meta.helm.sh/release-namespace", ""))
    prefix = f"sh.helm.release.v1.{release}.v"
    own = (
        row
        for row in secrets
        if row.name.removeprefix(prefix).isdecimal() and row.name.startswith(prefix)
    )
    newest = max(own, key=lambda row: (len(row.name), row.name), default=None)
    labels = section_at(content(newest), ("metadata", "labels")) if newest else {}
    if labels.get("status") != "pending-rollback":
        return claim
    warn(kept_by_rollback(metadata["name"], list(changed)))
    after = {key: value for key, value in after.items() if key not in changed.values()}
    after |= {key: before[key] for key in changed.values() if key in before}
    return {**claim, "metadata": {**metadata, "annotations": after}}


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
