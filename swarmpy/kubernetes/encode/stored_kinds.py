"""The built-in kinds that have no counterpart among the swarm's own objects.

To serve another kind, add a line to `STORED_KINDS`. Pass `views=` if the swarm also computes
objects of that kind. Discovery, OpenAPI, tables, watches and all writes follow from the entry.
"""

from collections.abc import Callable, Iterable
from dataclasses import replace

from swarmpy.core.model.kubernetes.claims import LOCAL_CLASS, LOCAL_PROVISIONER
from swarmpy.core.model.kubernetes.kubernetes_object import (
    INERT_KINDS,
    INGRESS_CONTROLLER,
    MUTATING,
    TABLE,
    VALIDATING,
    WEBHOOK_GROUP,
    object_of,
)
from swarmpy.kubernetes.encode.built_in import built_in_metadata
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME, NO_VALUE, field_text
from swarmpy.kubernetes.encode.kind import Column, ResourceType, no_views
from swarmpy.kubernetes.encode.pods.pod import pods
from swarmpy.kubernetes.machinery.admission import quota_usage, with_pools
from swarmpy.kubernetes.machinery.schema import get_path


def stored_kind(
    path: str,
    *columns: Column,
    short_names: tuple[str, ...] = (),
    has_namespace: bool = True,
    views: Callable[[ClusterView], Iterable[Object]] = no_views,
) -> ResourceType:
    """Return the type for "API_VERSION KIND PLURAL", with `columns` between NAME and AGE."""
    api_version, kind, plural = path.split()
    all_columns = (NAME, *columns, AGE)
    return ResourceType(kind, plural, api_version, views, all_columns, short_names, has_namespace)


def field_column(header: str, path: str, default: str = NO_VALUE) -> Column:
    """Return a column that shows the field at a dotted path."""
    return Column(header, lambda obj, _: field_text(obj, *path.split("."), default=default))


def _quota_usage(quota: Object, _now_s: float) -> str:
    used = quota.get("status", {}).get("used", {})
    hard = quota.get("spec", {}).get("hard", {})
    return ", ".join(f"{name}: {used.get(name, 0)}/{hard[name]}" for name in sorted(hard))


def _quota_status(swarm: ClusterView, quota: Object) -> Object:
    hard, namespace = get_path(quota, "spec.hard") or {}, quota["metadata"]["namespace"]
    rows = (row for row in swarm.rows(TABLE) if row.kind in _COUNTED_KINDS and not row.tombstone)
    objects = (*map(object_of, rows), *pods(swarm))
    counted = [obj for obj in objects if obj["metadata"].get("namespace") == namespace]
    volumes, services = (
        [row for row in swarm.rows(table) if swarm.namespace(row.stack_id) == namespace]
        for table in ("volumes", "services")
    )
    counted = with_pools(namespace, counted, volumes, services)
    return {"hard": hard, "used": quota_usage(quota, counted)} if hard else {}


_COUNTED_KINDS = (
    "ConfigMap", "CronJob", "DaemonSet", "Deployment", "Ingress", "Job", "PersistentVolumeClaim",
    "ReplicaSet", "ReplicationController", "ResourceQuota", "Secret", "Service", "ServiceAccount",
    "StatefulSet",
)  # fmt: skip


_SYSTEM_PRIORITIES = {
    "system-cluster-critical": 2_000_000_000,
    "system-node-critical": 2_000_001_000,
}
"""The values in Kubernetes. The scheduler gives both classes its highest priority."""


def _system_priority_classes(swarm: ClusterView) -> Iterable[Object]:
    for name, value in _SYSTEM_PRIORITIES.items():
        yield {
            "apiVersion": "scheduling.k8s.io/v1",
            "kind": "PriorityClass",
            "metadata": built_in_metadata(swarm, "PriorityClass", name),
            "value": value,
            "preemptionPolicy": "PreemptLowerPriority",
        }


def _built_in_class(swarm: ClusterView, group: str, kind: str, name: str) -> Object:
    """It describes what an object without a class gets. No derivation reads it."""
    key = f"{kind.lower()}.kubernetes.io/is-default-class"
    stored = (object_of(row)["metadata"] for row in swarm.stored(group, kind).values())
    is_default = all((one.get("annotations") or {}).get(key) != "true" for one in stored)
    metadata = built_in_metadata(swarm, kind, name, annotations={key: str(is_default).lower()})
    return {"apiVersion": f"{group}/v1", "kind": kind, "metadata": metadata}


def _storage_classes(swarm: ClusterView) -> Iterable[Object]:
    yield _built_in_class(swarm, "storage.k8s.io", "StorageClass", LOCAL_CLASS) | {
        "provisioner": LOCAL_PROVISIONER,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": True,
    }


def _ingress_classes(swarm: ClusterView) -> Iterable[Object]:
    spec = {"controller": INGRESS_CONTROLLER}
    yield _built_in_class(swarm, "networking.k8s.io", "IngressClass", "swarmpy") | {"spec": spec}


_NOT_AGGREGATED = "AggregationNotSupported"


def _api_service_status(_swarm: ClusterView, service: Object) -> Object:
    condition = {
        "type": "Available",
        "status": "False",
        "reason": _NOT_AGGREGATED,
        "message": INERT_KINDS["apiregistration.k8s.io", "APIService"],
        "lastTransitionTime": service["metadata"].get("creationTimestamp"),
    }
    return {"conditions": [condition]}


def _refused_kind(path: str, refusal: str) -> ResourceType:
    return replace(stored_kind(path, has_namespace=False), refusal=refusal)


_NO_CEL = "CEL is not supported, so this policy is never enforced"
STORED_KINDS = (
    stored_kind("v1 LimitRange limitranges", short_names=("limits",)),
    replace(
        stored_kind(
            "v1 ResourceQuota resourcequotas", Column("USAGE", _quota_usage), short_names=("quota",)
        ),
        related_kinds=_COUNTED_KINDS,
        related_tables=("services", "tasks", "volumes"),
        status=_quota_status,
    ),
    stored_kind(
        "coordination.k8s.io/v1 Lease leases", field_column("HOLDER", "spec.holderIdentity", "")
    ),
    stored_kind(
        "storage.k8s.io/v1 StorageClass storageclasses",
        field_column("PROVISIONER", "provisioner"),
        field_column("RECLAIMPOLICY", "reclaimPolicy"),
        field_column("VOLUMEBINDINGMODE", "volumeBindingMode"),
        short_names=("sc",),
        views=_storage_classes,
        has_namespace=False,
    ),
    stored_kind(
        "networking.k8s.io/v1 IngressClass ingressclasses",
        field_column("CONTROLLER", "spec.controller"),
        views=_ingress_classes,
        has_namespace=False,
    ),
    stored_kind(
        "scheduling.k8s.io/v1 PriorityClass priorityclasses",
        field_column("VALUE", "value"),
        Column("GLOBAL-DEFAULT", lambda obj, _: str(obj.get("globalDefault", False)).lower()),
        short_names=("pc",),
        views=_system_priority_classes,
        has_namespace=False,
    ),
    stored_kind(
        "apiextensions.k8s.io/v1 CustomResourceDefinition customresourcedefinitions",
        short_names=("crd", "crds"),
        has_namespace=False,
    ),
    *(
        stored_kind(
            f"{WEBHOOK_GROUP}/v1 {kind} {kind.lower()}s",
            Column("WEBHOOKS", lambda obj, _: str(len(obj.get("webhooks", ())))),
            has_namespace=False,
        )
        for kind in (MUTATING, VALIDATING)
    ),
    _refused_kind(
        f"{WEBHOOK_GROUP}/v1 ValidatingAdmissionPolicy validatingadmissionpolicies", _NO_CEL
    ),
    _refused_kind(
        f"{WEBHOOK_GROUP}/v1 ValidatingAdmissionPolicyBinding validatingadmissionpolicybindings",
        _NO_CEL,
    ),
    replace(
        stored_kind(
            "apiregistration.k8s.io/v1 APIService apiservices",
            field_column("SERVICE", "spec.service.name", "Local"),
            Column("AVAILABLE", lambda _obj, _now_s: f"False ({_NOT_AGGREGATED})"),
            has_namespace=False,
        ),
        status=_api_service_status,
    ),
    stored_kind("storage.k8s.io/v1 CSIDriver csidrivers", has_namespace=False),
    stored_kind(
        "node.k8s.io/v1 RuntimeClass runtimeclasses",
        field_column("HANDLER", "handler"),
        has_namespace=False,
    ),
)
