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
REMEMBERED = 1_000
NOT_ASKED_FOR = frozenset({"clusterIP", "clusterIPs", "nodePort", "replicas", "status"})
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
NAMED = ("name", "namespace")
"""Labels and annotations are omitted so that apply keeps those that other clients set."""


class LastApplied:
    """Caches recently applied configurations and the objects that resulted from them."""

    def __init__(self) -> None:
        self._texts: OrderedDict[str, tuple[str, str]] = OrderedDict()

    def note(self, one: Object, asked: Object) -> None:
        """Record the annotation of `submitted` as the configuration that produced `obj`."""
        text = (asked.get("metadata", {}).get("annotations") or {}).get(ANNOTATION)
        uid = one["metadata"].get("uid")
        if not text or not uid:
            return
        self._texts[uid] = text, _as_manifest(one)
        self._texts.move_to_end(uid)
        if len(self._texts) > REMEMBERED:
            self._texts.popitem(last=False)

    def shown(self, one: Object) -> Object:
        """Return a copy of the object with the last-applied-configuration annotation."""
        manifest = _as_manifest(one)
        text, led_to = self._texts.get(one["metadata"]["uid"], ("", ""))
        about = one["metadata"]
        notes = {
            **about.get("annotations", {}),
            ANNOTATION: text if led_to == manifest else manifest,
        }
        return {**one, "metadata": {**about, "annotations": notes}}


def without_annotation(one: Object) -> Object:
    about = {**one.get("metadata", {})}
    notes = {**(about.pop("annotations", None) or {})}
    notes.pop(ANNOTATION, None)
    return {**one, "metadata": {**about, **({"annotations": notes} if notes else {})}}


def _as_manifest(one: Object) -> str:
    about = one["metadata"]
    written = {
        **one,
        "metadata": {name: about[name] for name in NAMED if name in about},
    }
    return json.dumps(_asked_for(written), sort_keys=True, separators=(",", ":"))


def _asked_for(value: Any) -> Any:
    if isinstance(value, Mapping):
        return {
            name: _asked_for(one)
            for name, one in value.items()
            if name not in NOT_ASKED_FOR and DEFAULTS.get(name) != one
        }
    return [_asked_for(one) for one in value] if isinstance(value, list) else value
