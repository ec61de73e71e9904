"""Decides which admission webhooks a request goes to, and in which version."""

import json
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Final

from swarmpy.core.model.kubernetes.kubernetes_object import WEBHOOK_GROUP, Object
from swarmpy.kubernetes.encode.selectors import Requirement
from swarmpy.kubernetes.machinery.defaults import apply_defaults
from swarmpy.kubernetes.machinery.schema import get_path
from swarmpy.manager.kubernetes.interface import AdmissionRequest, ObjectSet
from swarmpy.pb.objects_pb2 import KubernetesObject

NAME_LABEL: Final = "kubernetes.io/metadata.name"


def webhooks_of(kind: str, objects: ObjectSet) -> list[tuple[KubernetesObject, Object]]:
    """Return each webhook with its configuration, in the order in which they are called.

    A configuration takes effect after the write that stores it, and ends with the one that deletes
    it. So a webhook that is down cannot block the deletion of the manifest that it came with.
    """
    stored = ObjectSet(objects.view).list(WEBHOOK_GROUP, kind)
    kept = (row for row in stored if objects.get(WEBHOOK_GROUP, kind, "", row.name) is not None)
    return [(row, hook) for row in kept for hook in _parse(row.json)]


@lru_cache(maxsize=64)
def _parse(data: bytes) -> Sequence[Object]:
    return tuple(apply_defaults(json.loads(data)).get("webhooks", ()))


def matching_version(
    hook: Object, request: AdmissionRequest, served: Sequence[str], objects: ObjectSet
) -> str:
    """Return the `apiVersion` in which a webhook gets a request, or "" if it does not match."""
    if request.target.group == WEBHOOK_GROUP:
        return ""
    versions = (request.api_version, *(served if hook["matchPolicy"] == "Equivalent" else ()))
    rules = hook.get("rules", ())
    matching = (one for one in versions if any(_matches(rule, request, one) for rule in rules))
    version = next(matching, "")
    return version if version and _is_selected(hook, request, objects) else ""


def _matches(rule: Object, request: AdmissionRequest, api_version: str) -> bool:
    target = request.target
    wanted = {
        "operations": request.operation,
        "apiGroups": target.group,
        "apiVersions": api_version.rpartition("/")[2],
    }
    resources = (one.partition("/") for one in rule["resources"])
    return (
        all("*" in rule[name] or value in rule[name] for name, value in wanted.items())
        and rule["scope"] in {"*", "Namespaced" if target.namespace else "Cluster"}
        and any(
            resource in {"*", target.resource} and subresource in {"*", request.subresource}
            for resource, _, subresource in resources
        )
    )


def _is_selected(hook: Object, request: AdmissionRequest, objects: ObjectSet) -> bool:
    target = request.target
    labels = [_labels(obj) for obj in (request.object, request.old) if obj is not None]
    if (target.group, target.kind) == ("", "Namespace"):
        namespace: Mapping[str, str] | None = {**labels[0], NAME_LABEL: target.name}
    else:
        namespace = _namespace_labels(target.namespace, objects) if target.namespace else None
    if request.subresource == "scale":
        labels = [{}]  # a Scale has none
    return (namespace is None or _selects(hook["namespaceSelector"], namespace)) and any(
        _selects(hook["objectSelector"], one) for one in labels
    )


def _labels(obj: Object) -> Mapping[str, str]:
    return get_path(obj, "metadata.labels") or {}


def _namespace_labels(name: str, objects: ObjectSet) -> Mapping[str, str]:
    """A namespace that a Compose file or the first write into it created has no stored object."""
    if (row := objects.get("", "Namespace", "", name)) is not None:
        labels = _labels(json.loads(row.json))
    else:
        labels = next((stack.labels for stack in objects.view.stacks.by("name", name)), {})
    return {**labels, NAME_LABEL: name}


def _selects(selector: Object, labels: Mapping[str, str]) -> bool:
    requirements = (
        Requirement(
            term["key"],
            frozenset(term.get("values") or [None]),
            negated=term["operator"] in {"NotIn", "Exists"},
        )
        for term in selector.get("matchExpressions", ())
    )
    return all(labels.get(k) == v for k, v in selector.get("matchLabels", {}).items()) and all(
        one.matches(labels.get(one.key)) for one in requirements
    )
