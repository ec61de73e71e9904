"""Finds the stored objects whose derivation a change may affect.

The answer comes from the store's indexes, so it needs no state that a new leader would lack.
"""

from collections.abc import Iterable, Iterator

from swarmpy.core.model.kubernetes.kubernetes_index import (
    AUTOSCALER,
    SELECTOR_PATHS,
    label_term,
    section_at,
    target_term,
)
from swarmpy.core.model.kubernetes.kubernetes_object import key_of
from swarmpy.core.model.labels import first_label
from swarmpy.kubernetes.controllers.policies import SCALE_TARGETS, scale_target
from swarmpy.kubernetes.controllers.stored import content, is_workload
from swarmpy.manager.kubernetes.interface import ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject

NETWORKING = "networking.k8s.io"


def dependents(row: KubernetesObject, objects: ObjectSet) -> list[KubernetesObject]:
    """Return the objects to derive again because `row` was created, deleted or changed.

    For a change, call it with both the old and the new row.
    """
    found = {key_of(one): one for one in _dependents(row, objects)} if row.json else {}
    found.pop(key_of(row), None)
    return list(found.values())


def _dependents(row: KubernetesObject, objects: ObjectSet) -> Iterator[KubernetesObject]:
    kind, namespace = (row.group, row.kind), row.namespace
    if kind in SELECTOR_PATHS:
        label = first_label(section_at(content(row), SELECTOR_PATHS[kind]))
        if label or row.kind != "Service":
            yield from objects.find(label_term(namespace, label))
        if row.kind != "Service":
            yield from objects.list(*kind, namespace)
    elif kind == AUTOSCALER:
        target_kind, name = scale_target(row)
        target = objects.get(SCALE_TARGETS.get(target_kind, ""), target_kind, namespace, name)
        yield from [target] if target else ()
        yield from objects.find(target_term(namespace, name))
    elif is_workload(row):
        yield from objects.find(target_term(namespace, row.name))
        if objects.list("", "ResourceQuota", namespace):
            yield from _limited_by_quota(namespace, objects)
    else:
        yield from _users(row, objects)


def _users(row: KubernetesObject, objects: ObjectSet) -> Iterator[KubernetesObject]:
    """Yield the objects that refer to `row`. A workload only depends on them while it waits."""
    namespace = row.namespace
    match row.group, row.kind:
        case "", "ConfigMap" | "Secret" | "ServiceAccount":
            yield from _naming(row.name, _waiting(objects, namespace))
            if row.kind == "Secret":
                yield from _naming(row.name, objects.list(NETWORKING, "Ingress", namespace))
        case "", "PersistentVolumeClaim":
            yield from _naming(row.name, _waiting(objects, namespace))
            yield from (one for one in _waiting(objects) if one.kind == row.kind)
            yield from _with_claim_templates(objects, namespace)
        case ("", "PersistentVolume") | ("storage.k8s.io", "StorageClass"):
            yield from objects.list("", "PersistentVolumeClaim")
            yield from _with_claim_templates(objects)
            yield from (one for one in _waiting(objects) if b'"claimName"' in one.json)
        case "scheduling.k8s.io", "PriorityClass":
            yield from _naming(row.name, _waiting(objects))
        case "networking.k8s.io", "IngressClass":
            yield from objects.list(NETWORKING, "Ingress")
        case "", "LimitRange":
            yield from _waiting(objects, namespace)
        case "", "ResourceQuota":
            yield from _limited_by_quota(namespace, objects)
        case _:
            pass


def _waiting(objects: ObjectSet, namespace: str | None = None) -> Iterator[KubernetesObject]:
    for stored in objects.view.kubernetes_objects.by("waiting", "yes"):
        if namespace in {None, stored.namespace}:
            row = objects.get(stored.group, stored.kind, stored.namespace, stored.name)
            yield from [row] if row else ()


def _with_claim_templates(
    objects: ObjectSet, namespace: str | None = None
) -> Iterator[KubernetesObject]:
    return _naming("volumeClaimTemplates", objects.list("apps", "StatefulSet", namespace))


def _naming(name: str, rows: Iterable[KubernetesObject]) -> Iterator[KubernetesObject]:
    quoted = f'"{name}"'.encode()
    return (row for row in rows if quoted in row.json)


def _limited_by_quota(namespace: str, objects: ObjectSet) -> Iterator[KubernetesObject]:
    """Yield the workloads that may be short of replicas, or whose autoscaler may be capped."""
    yield from filter(is_workload, _waiting(objects, namespace))
    for autoscaler in objects.list(*AUTOSCALER, namespace):
        yield from filter(is_workload, _dependents(autoscaler, objects))
