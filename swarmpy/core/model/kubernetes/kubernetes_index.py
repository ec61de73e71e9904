"""The index terms of stored Kubernetes objects, for finding related objects without a scan."""

import json
from collections.abc import Iterator, Mapping
from functools import lru_cache
from typing import Any

from swarmpy.core.model.labels import first_label, format_label
from swarmpy.pb.objects_pb2 import KubernetesObject

TEMPLATE_PATHS: Mapping[tuple[str, str], tuple[str, ...]] = {
    ("", "Pod"): (),
    ("", "ReplicationController"): ("spec", "template"),
    ("apps", "DaemonSet"): ("spec", "template"),
    ("apps", "Deployment"): ("spec", "template"),
    ("apps", "ReplicaSet"): ("spec", "template"),
    ("apps", "StatefulSet"): ("spec", "template"),
    ("batch", "Job"): ("spec", "template"),
    ("batch", "CronJob"): ("spec", "jobTemplate", "spec", "template"),
}
"""Group and kind of each workload -> the path of its pod template."""
SELECTOR_PATHS: Mapping[tuple[str, str], tuple[str, ...]] = {
    ("", "Service"): ("spec", "selector"),
    ("policy", "PodDisruptionBudget"): ("spec", "selector", "matchLabels"),
}
AUTOSCALER = ("autoscaling", "HorizontalPodAutoscaler")
ENDPOINTS, ENDPOINT_SLICE = ("", "Endpoints"), ("discovery.k8s.io", "EndpointSlice")
ENDPOINT_KINDS = (ENDPOINTS, ENDPOINT_SLICE)
SERVICE_LABEL = "kubernetes.io/service-name"


def kind_term(group: str, kind: str, namespace: str) -> str:
    """Return the term of all objects of a kind in a namespace."""
    return f"kind/{group}/{kind}/{namespace}"


def label_term(namespace: str, label: str) -> str:
    """Return the term of workloads whose pods have the label "key=value". "" matches all."""
    return f"label/{namespace}/{label}"


def selector_term(namespace: str, label: str) -> str:
    """Return the term of Services and budgets with this `first_label` in their selector."""
    return f"selector/{namespace}/{label}"


def target_term(namespace: str, name: str) -> str:
    """Return the term of the autoscalers that target a workload."""
    return f"target/{namespace}/{name}"


def endpoints_term(namespace: str, service: str) -> str:
    """Return the term of the Endpoints and EndpointSlices of a Service."""
    return f"endpoints/{namespace}/{service}"


def service_of_endpoints(obj: Mapping[str, Any]) -> str:
    """Return the name of the Service that Endpoints or an EndpointSlice belong to, or ""."""
    if obj["kind"] == ENDPOINTS[1]:
        return str(obj["metadata"]["name"])
    return str(section_at(obj, ("metadata", "labels")).get(SERVICE_LABEL) or "")


def index_terms(row: KubernetesObject) -> frozenset[str]:
    kind = row.group, row.kind
    own = frozenset({kind_term(*kind, row.namespace)})
    if row.json and (kind in TEMPLATE_PATHS or kind in SELECTOR_PATHS or kind == AUTOSCALER):
        return own | _content_terms(kind, row.namespace, row.json)
    if row.json and kind in ENDPOINT_KINDS:
        return own | {endpoints_term(row.namespace, service_of_endpoints(json.loads(row.json)))}
    return own


def section_at(obj: Any, path: tuple[str, ...]) -> dict[str, Any]:
    """Return the mapping at a path, or an empty one."""
    for name in path:
        obj = obj.get(name) if isinstance(obj, dict) else None
    return obj if isinstance(obj, dict) else {}


def labels_with_wildcard(labels: Mapping[str, str]) -> Iterator[str]:
    """Yield "" and each label as "key=value"."""
    yield ""
    yield from (format_label(key, value) for key, value in labels.items())


@lru_cache(maxsize=1024)
def _content_terms(kind: tuple[str, str], namespace: str, data: bytes) -> frozenset[str]:
    obj = json.loads(data)
    if kind in TEMPLATE_PATHS:
        labels = section_at(obj, (*TEMPLATE_PATHS[kind], "metadata", "labels"))
        return frozenset(label_term(namespace, label) for label in labels_with_wildcard(labels))
    if kind in SELECTOR_PATHS:
        label = first_label(section_at(obj, SELECTOR_PATHS[kind]))
        return frozenset({selector_term(namespace, label)})
    target = section_at(obj, ("spec", "scaleTargetRef"))
    return frozenset({target_term(namespace, target.get("name", ""))})
