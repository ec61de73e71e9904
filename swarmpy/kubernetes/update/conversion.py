"""Converts objects between the API versions of their kind.

Objects are stored in the current version. Only Ingress and HorizontalPodAutoscaler changed their
shape; old workloads differ in an optional selector and in two fields that no longer exist. A custom
resource changes its shape only if its definition has a webhook, which the leader calls.

Source: https://kubernetes.io/docs/reference/using-api/deprecation-guide/
"""

import copy
import json
from collections.abc import Iterator, Sequence

from swarmpy.core.model.kubernetes.kubernetes_object import encode_object
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.event import EVENTS_VERSION, convert_event
from swarmpy.kubernetes.encode.kind import Entry
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.kubernetes.update.resource import ObjectApi, ResourcePath
from swarmpy.pb.objects_pb2 import KubernetesObject

_WORKLOADS = frozenset({"DaemonSet", "Deployment", "ReplicaSet", "StatefulSet"})
_BUILT_IN_GROUPS = frozenset({"apps", "autoscaling", "extensions", "networking.k8s.io"})
_CPU_TARGET = "targetCPUUtilizationPercentage"
_TARGETS = (
    ("targetAverageUtilization", "Utilization", "averageUtilization"),
    ("targetAverageValue", "AverageValue", "averageValue"),
    ("targetValue", "Value", "value"),
)
"""A metric's target in autoscaling/v2beta1, and its type and field in autoscaling/v2."""
_METRIC_SOURCES = ("resource", "containerResource", "pods", "external")
CONVERSION_BATCH_BYTES = 1 << 20
"""A conversion webhook gets the objects of a list in requests of about this size."""


async def convert(
    client: ObjectApi, resource: ResourcePath, objects: Sequence[Object]
) -> list[Object]:
    """Return objects, as their kind lists them, in the version that a request asks for.

    Raises:
        SwarmPyError: the kind's conversion webhook failed.
    """
    kind, version = resource.kind, resource.api_version
    if not kind.has_conversion_webhook:
        return [from_current(obj, version) for obj in objects]
    results: list[bytes] = []
    for batch in _batches([obj for obj in objects if obj["apiVersion"] != version]):
        results += await client.convert_kubernetes_objects(kind.name, version, batch)
    converted = map(json.loads, results)
    return [obj if obj["apiVersion"] == version else next(converted) for obj in objects]


async def convert_entry(client: ObjectApi, resource: ResourcePath, entry: Entry) -> Entry:
    """Return an entry as if it were stored in the request's version, if a webhook converts it."""
    if not resource.kind.has_conversion_webhook or entry.row is None:
        return entry
    [obj] = await convert(client, resource, [entry.object])
    row = KubernetesObject()
    row.CopyFrom(entry.row)
    row.json = encode_object(obj)
    return Entry(obj, row, None)


def _batches(objects: Sequence[Object]) -> Iterator[list[bytes]]:
    batch: list[bytes] = []
    size = 0
    for obj in objects:
        batch.append(json.dumps(obj).encode())
        if (size := size + len(batch[-1])) >= CONVERSION_BATCH_BYTES:
            yield batch
            batch, size = [], 0
    if batch:
        yield batch


def to_current(obj: Object, api_version: str) -> Object:
    """Return an object, whose types have been checked, in the current version `api_version`."""
    source = obj["apiVersion"]
    if source == api_version:
        return obj
    if source == EVENTS_VERSION:
        return convert_event(obj, api_version)
    result = {**copy.deepcopy(obj), "apiVersion": api_version}
    spec = result.get("spec")
    if not spec or source.partition("/")[0] not in _BUILT_IN_GROUPS:
        return result
    result.pop("status", None)
    if obj["kind"] in _WORKLOADS:
        spec.pop("rollbackTo", None)
        spec.pop("templateGeneration", None)
        default_selector(result)
    elif obj["kind"] == "Ingress":
        _upgrade_ingress(spec)
    elif source == "autoscaling/v1" and (percent := spec.pop(_CPU_TARGET, None)) is not None:
        target = {"type": "Utilization", "averageUtilization": percent}
        spec["metrics"] = [{"type": "Resource", "resource": {"name": "cpu", "target": target}}]
    elif source == "autoscaling/v2beta1":
        _upgrade_metrics(spec)
    return result


def from_current(obj: Object, api_version: str) -> Object:
    """Return an object of the current version in `api_version`. An empty version keeps it."""
    if api_version in {"", obj["apiVersion"]}:
        return obj
    if api_version == EVENTS_VERSION:
        return convert_event(obj, api_version)
    result = {**copy.deepcopy(obj), "apiVersion": api_version}
    if api_version.partition("/")[0] not in _BUILT_IN_GROUPS:
        return result
    spec = result.get("spec", {})
    if obj["kind"] == "Ingress":
        _downgrade_ingress(spec)
    elif api_version == "autoscaling/v1":
        spec.pop("behavior", None)
        result.get("status", {}).pop("conditions", None)
        for metric in filter(_is_cpu_utilization, spec.pop("metrics", ())):
            spec[_CPU_TARGET] = metric["resource"]["target"]["averageUtilization"]
    elif api_version == "autoscaling/v2beta1":
        spec.pop("behavior", None)
        _downgrade_metrics(spec)
    return result


def restore_hidden_fields(updated: Object, current: Object, api_version: str) -> None:
    """Copy into `updated` what a client of the old `api_version` could not see in `current`."""
    if api_version not in {"autoscaling/v1", "autoscaling/v2beta1"}:
        return
    spec, before = updated.setdefault("spec", {}), current["spec"]
    if "behavior" in before:
        spec["behavior"] = before["behavior"]
    others = [metric for metric in before.get("metrics", ()) if not _is_cpu_utilization(metric)]
    if others and api_version == "autoscaling/v1":
        spec["metrics"] = [*spec.get("metrics", ()), *others]


def default_selector(obj: Object) -> None:
    """Give a workload without a selector the labels of its pod template."""
    labels = get_path(obj, "spec.template.metadata.labels")
    if obj["kind"] in _WORKLOADS and labels and not obj["spec"].get("selector"):
        obj["spec"]["selector"] = {"matchLabels": dict(labels)}


def _is_cpu_utilization(metric: Object) -> bool:
    percent = get_path(metric, "resource.target.averageUtilization")
    return get_path(metric, "resource.name") == "cpu" and percent is not None


def _metric_sources(spec: Object) -> Iterator[Object]:
    for metric in filter(None, spec.get("metrics") or ()):
        yield from (metric[name] for name in _METRIC_SOURCES if metric.get(name))


def _upgrade_metrics(spec: Object) -> None:
    for source in _metric_sources(spec):
        for old, target_type, new in _TARGETS:
            if old in source:
                source["target"] = {"type": target_type, new: source.pop(old)}
        if "metricName" in source:
            selector = source.pop("selector", None) or source.pop("metricSelector", None)
            source["metric"] = {"name": source.pop("metricName"), "selector": selector}


def _downgrade_metrics(spec: Object) -> None:
    for source in _metric_sources(spec):
        target = source.pop("target", {})
        source.update((old, target[new]) for old, _, new in _TARGETS if new in target)
        if "metric" in source:
            source["metricName"] = source.pop("metric")["name"]


def _ingress_paths(spec: Object) -> Iterator[Object]:
    for rule in spec.get("rules") or ():
        yield from filter(None, get_path(rule, "http.paths") or ())


def _upgrade_ingress(spec: Object) -> None:
    if "backend" in spec:
        spec["defaultBackend"] = spec.pop("backend")
    for path in _ingress_paths(spec):
        path.setdefault("pathType", "ImplementationSpecific")
    for backend in _backends(spec):
        if "serviceName" in backend:
            port = backend.pop("servicePort", 0)
            is_number = str(port).isdecimal()
            backend["service"] = {
                "name": backend.pop("serviceName"),
                "port": {"number": int(port)} if is_number else {"name": port},
            }


def _downgrade_ingress(spec: Object) -> None:
    for backend in _backends(spec):
        if service := backend.pop("service", None):
            port = service.get("port", {})
            backend["serviceName"] = service["name"]
            backend["servicePort"] = port.get("number") or port.get("name", 0)
    if "defaultBackend" in spec:
        spec["backend"] = spec.pop("defaultBackend")


def _backends(spec: Object) -> list[Object]:
    paths = _ingress_paths(spec)
    return [*filter(None, (spec.get("defaultBackend"), *(path.get("backend") for path in paths)))]
