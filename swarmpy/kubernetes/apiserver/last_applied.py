"""What `kubectl apply` wrote last: it takes away what that said and a new manifest does not.

Kubernetes keeps the text beside each object. Here it is made from the object, as everything that it
says was asked for; a text that led to the object as it still is, is given back as it came, so that
kubectl finds nothing to change.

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
"""What the swarm chose, or keeps as it is where a manifest leaves it open."""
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
"""What is so, too, when nobody says it."""
NAMED = ("name", "namespace")
"""Labels and notes stay until somebody takes them away by name: others write them, too."""


class LastApplied:
    """Remembers what was applied lately, and what it led to."""

    def __init__(self) -> None:
        self._texts: OrderedDict[str, tuple[str, str]] = OrderedDict()

    def note(self, one: Object, asked: Object) -> None:
        """Remember what made an object what it is."""
        text = (asked.get("metadata", {}).get("annotations") or {}).get(ANNOTATION)
        uid = one["metadata"].get("uid")
        if not text or not uid:
            return
        self._texts[uid] = text, _as_manifest(one)
        self._texts.move_to_end(uid)
        if len(self._texts) > REMEMBERED:
            self._texts.popitem(last=False)

    def shown(self, one: Object) -> Object:
        """Return an object with the annotation that kubectl looks for."""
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
