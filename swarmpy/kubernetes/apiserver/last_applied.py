"""The last-applied-configuration annotation, which `kubectl apply` uses to find removed fields.

Kubernetes stores the annotation with each object. Here it is derived from the object, because every
remaining field was requested by a client. If the object has not changed since the last apply, the
original text is returned instead, so that kubectl finds nothing to patch.

Source: https://kubernetes.io/docs/tasks/manage-kubernetes-objects/declarative-config/
"""

from __future__ import annotations

import json
from collections import OrderedDict
from collections.abc import Mapping
from typing import Any

from swarmpy.kubernetes.encode.cluster import Object

ANNOTATION = "kubectl.kubernetes.io/last-applied-configuration"
CACHE_SIZE = 1_000
SERVER_ASSIGNED_FIELDS = frozenset({"clusterIP", "clusterIPs", "nodePort", "replicas", "status"})
"""Fields that the swarm assigns, or leaves unchanged when a manifest omits them."""
DEFAULTS: Mapping[str, Any] = {
    "imagePullPolicy": "IfNotPresent",
    "progressDeadlineSeconds": 600,
    "restartPolicy": "Always",
    "revisionHistoryLimit": 10,
    "strategy": {
        "type": "RollingUpdate",
        "rollingUpdate": {"maxSurge": "25%", "maxUnavailable": "25%"},
    },
    "terminationGracePeriodSeconds": 30,
}
"""Default values, which are omitted from the derived annotation."""
METADATA_FIELDS = ("name", "namespace")
"""Labels and annotations are omitted so that apply keeps those that other clients set."""


class LastApplied:
    """Caches recently applied configurations and the objects that resulted from them."""

    def __init__(self) -> None:
        self._texts: OrderedDict[str, tuple[str, str]] = OrderedDict()

    def record(self, obj: Object, submitted: Object) -> None:
        """Record the annotation of `submitted` as the configuration that produced `obj`."""
        text = (submitted.get("metadata", {}).get("annotations") or {}).get(ANNOTATION)
        uid = obj["metadata"].get("uid")
        if not text or not uid:
            return
        self._texts[uid] = text, _as_manifest(obj)
        self._texts.move_to_end(uid)
        if len(self._texts) > CACHE_SIZE:
            self._texts.popitem(last=False)

    def annotate(self, obj: Object) -> Object:
        """Return a copy of the object with the last-applied-configuration annotation."""
        manifest = _as_manifest(obj)
        text, result = self._texts.get(obj["metadata"]["uid"], ("", ""))
        metadata = obj["metadata"]
        annotations = {
            **metadata.get("annotations", {}),
            ANNOTATION: text if result == manifest else manifest,
        }
        return {**obj, "metadata": {**metadata, "annotations": annotations}}


def without_annotation(obj: Object) -> Object:
    metadata = {**obj.get("metadata", {})}
    annotations = {**(metadata.pop("annotations", None) or {})}
    annotations.pop(ANNOTATION, None)
    return {
        **obj,
        "metadata": {**metadata, **({"annotations": annotations} if annotations else {})},
    }


def _as_manifest(obj: Object) -> str:
    metadata = obj["metadata"]
    manifest = {
        **obj,
        "metadata": {name: metadata[name] for name in METADATA_FIELDS if name in metadata},
    }
    return json.dumps(_requested_fields(manifest), sort_keys=True, separators=(",", ":"))


def _requested_fields(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {
            name: _requested_fields(item)
            for name, item in value.items()
            if name not in SERVER_ASSIGNED_FIELDS and DEFAULTS.get(name) != item
        }
    return [_requested_fields(item) for item in value] if isinstance(value, list) else value
