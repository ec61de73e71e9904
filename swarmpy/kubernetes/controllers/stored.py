"""Cached access to the JSON and the decoded form of stored objects."""

import json
from collections.abc import Mapping
from functools import lru_cache

from swarmpy.core.model.kubernetes.kubernetes_index import TEMPLATE_PATHS, section_at
from swarmpy.core.model.kubernetes.kubernetes_object import Object, is_secret
from swarmpy.kubernetes.decode.context import PriorityClass
from swarmpy.kubernetes.decode.load import LoadedObjects
from swarmpy.kubernetes.decode.pod.scope import to_stored_name
from swarmpy.kubernetes.decode.stored import decode_object
from swarmpy.manager.kubernetes.interface import ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject, Service
from swarmpy.pb.specs_pb2 import ServiceSpec

CACHED_OBJECTS = 1024
CACHED_BYTES_MAX = 16_000
"""Larger objects are parsed on every use, which bounds the size of the caches."""


def content(row: KubernetesObject) -> Object:
    """Return a row's object. The result is shared and must not be modified."""
    return _parse(row.json) if _is_cached(row) else _parse.__wrapped__(row.json)


def decoded(row: KubernetesObject) -> LoadedObjects:
    """Return a row's native specs, without references resolved. The result is shared.

    Raises:
        InvalidInput: the object is invalid.
    """
    return _decode(row.json) if _is_cached(row) else _decode.__wrapped__(row.json)


def _is_cached(row: KubernetesObject) -> bool:
    return len(row.json) <= CACHED_BYTES_MAX and not is_secret(row)


@lru_cache(maxsize=CACHED_OBJECTS)
def _parse(data: bytes) -> Object:
    obj: Object = json.loads(data)
    return obj


@lru_cache(maxsize=CACHED_OBJECTS)
def _decode(data: bytes) -> LoadedObjects:
    obj = json.loads(data)
    return decode_object(obj, any_priority(obj))


def any_priority(obj: Object) -> Mapping[str, PriorityClass]:
    """Return a placeholder for the class that a workload names, which is resolved later."""
    name = section_at(pod_template(obj), ("spec",)).get("priorityClassName")
    return {name: PriorityClass()} if name else {}


def pod_template(obj: Object) -> Object:
    """Return the pod template of a workload, a Pod itself, or {} for any other kind."""
    path = TEMPLATE_PATHS.get((obj["apiVersion"].rpartition("/")[0], obj["kind"]))
    return {} if path is None else section_at(obj, path)


def is_workload(row: KubernetesObject) -> bool:
    return (row.group, row.kind) in TEMPLATE_PATHS


def native_name(row: KubernetesObject) -> str:
    return to_stored_name(row.namespace, row.name)


def native_service(row: KubernetesObject, objects: ObjectSet) -> Service | None:
    """Return the service that has been derived from a workload, if there is one."""
    name = native_name(row)
    if not any((item.kind, item.name) == ("service", name) for item in row.derived):
        return None
    return next((one for one in objects.view.services.by("name", name) if not one.removing), None)


def applied_spec(row: KubernetesObject, objects: ObjectSet) -> ServiceSpec | None:
    """Return the spec that a workload's pods are currently created from."""
    if row.kind != "CronJob":
        service = native_service(row, objects)
        return None if service is None else service.spec
    rows = objects.view.cron_jobs.by("name", native_name(row)) if row.derived else ()
    return next((one.spec.job for one in rows if not one.removing), None)


def default_class(objects: ObjectSet, group: str, kind: str, annotation: str) -> Object | None:
    """Return the class that an annotation marks as the default. Of several, the first by name."""
    classes = map(content, objects.list(group, kind, ""))
    marked = (
        one
        for one in classes
        if section_at(one, ("metadata", "annotations")).get(annotation) == "true"
    )
    return next(marked, None)
