"""Kubernetes' validation rules for metadata, and for fields that the decoders are lenient about.

The decoders accept what hand-written manifests mean. An API client gets these stricter rules.
"""

import re
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from typing import Any

from swarmpy.kubernetes.machinery.errors import Cause, invalid, required, unsupported
from swarmpy.kubernetes.machinery.schema import Object, get_path

ANNOTATIONS_BYTES_MAX = 256 * 1024

_LABEL = r"[a-z0-9]([-a-z0-9]*[a-z0-9])?"
_SUBDOMAIN = re.compile(rf"(?=.{{1,253}}\Z){_LABEL}(\.{_LABEL})*")
_NAME_PART = re.compile(r"[A-Za-z0-9]([-A-Za-z0-9_.]{0,61}[A-Za-z0-9])?")
_NAME_PART_RULE = "at most 63 letters, digits, '-', '_' or '.', with a letter or digit at each end"
_DATA_KEY = re.compile(r"(?!\.\.|\.\Z)[-._a-zA-Z0-9]{1,253}")
_NAMES = {
    "Namespace": (re.compile(rf"(?=.{{1,63}}\Z){_LABEL}"), "63 lower-case letters, digits or '-'"),
    "Service": (
        re.compile(rf"(?=[a-z].{{0,62}}\Z){_LABEL}"),
        "63 lower-case letters, digits or '-', start with a letter",
    ),
}
_ANY_NAME = ("rbac.authorization.k8s.io/", "certificates.k8s.io/", "apiregistration.k8s.io/")
"""API groups whose names may be any path segment. So may those of core Events."""
_SERVICE_TYPES = ("ClusterIP", "ExternalName", "LoadBalancer", "NodePort")
_SECRET_KEYS = {
    "kubernetes.io/tls": ("tls.crt", "tls.key"),
    "kubernetes.io/dockerconfigjson": (".dockerconfigjson",),
    "kubernetes.io/dockercfg": (".dockercfg",),
    "kubernetes.io/ssh-auth": ("ssh-privatekey",),
}


def check_rules(new: Object, old: Object | None, *, is_custom: bool) -> list[Cause]:
    """Return what is invalid in a defaulted object, except for what `old` already has."""

    def causes(obj: Object) -> list[Cause]:
        rule = None if is_custom else _RULES.get(obj["kind"])
        return [*_metadata(obj["metadata"]), *(rule(obj) if rule else ())]

    found = causes(new)
    if old is None:
        return [*_name(new, is_custom=is_custom), *found]
    return list((Counter(found) - Counter(causes(old))).elements()) if found else []


def _name(obj: Object, *, is_custom: bool) -> Iterator[Cause]:
    kind, name = "" if is_custom else obj["kind"], obj["metadata"]["name"]
    if kind == "Event" or obj["apiVersion"].startswith(_ANY_NAME):
        return
    default = (_SUBDOMAIN, "253 lower-case letters, digits, '-' or '.'")
    pattern, rule = _NAMES.get(kind, default)
    if not pattern.fullmatch(name):
        detail = f"must have at most {rule}, and have a letter or digit at each end"
        yield invalid("metadata.name", name, detail)


def _qualified_name(field: str, key: str, *, any_case: bool = False) -> Iterator[Cause]:
    prefix, slash, name = (key.lower() if any_case else key).rpartition("/")
    if not _NAME_PART.fullmatch(name) or (slash and not _SUBDOMAIN.fullmatch(prefix)):
        yield invalid(field, key, f"must be an optional domain and '/', then {_NAME_PART_RULE}")


def _labels(field: str, labels: Mapping[str, str] | None) -> Iterator[Cause]:
    for key, value in (labels or {}).items():
        yield from _qualified_name(field, key)
        if value and not _NAME_PART.fullmatch(value):
            yield invalid(field, value, f"a label value must be empty or have {_NAME_PART_RULE}")


def _metadata(metadata: Object) -> Iterator[Cause]:
    yield from _labels("metadata.labels", metadata.get("labels"))
    annotations = metadata.get("annotations") or {}
    for key in annotations:
        yield from _qualified_name("metadata.annotations", key, any_case=True)
    if sum(len(key) + len(text or "") for key, text in annotations.items()) > ANNOTATIONS_BYTES_MAX:
        message = f"Too long: may not be more than {ANNOTATIONS_BYTES_MAX} bytes"
        yield Cause("metadata.annotations", "FieldValueTooLong", message)
    for finalizer in metadata.get("finalizers") or ():
        yield from _qualified_name("metadata.finalizers", finalizer or "")
    owners = [owner or {} for owner in metadata.get("ownerReferences") or ()]
    for name in ("apiVersion", "kind", "name", "uid"):
        if not all(owner.get(name) for owner in owners):
            yield invalid(f"metadata.ownerReferences.{name}", "", "must not be empty")
    if len(controllers := [owner.get("name") for owner in owners if owner.get("controller")]) > 1:
        yield invalid("metadata.ownerReferences", controllers, "only one may be the controller")


def _data(obj: Object) -> Iterator[Cause]:
    for field in ("data", "binaryData"):
        for key in obj.get(field) or ():
            if not _DATA_KEY.fullmatch(key):
                detail = "a key must consist of letters, digits, '-', '_' or '.'"
                yield invalid(f"{field}[{key}]", key, detail)
    for key in sorted((obj.get("data") or {}).keys() & (obj.get("binaryData") or {}).keys()):
        yield invalid(f"data[{key}]", key, "duplicate of key present in binaryData")
    for key in _SECRET_KEYS.get(obj.get("type", ""), ()):
        if key not in (obj.get("data") or {}):
            yield required(f"data[{key}]")


def _at_least(obj: Object, field: str, minimum: int) -> Iterator[Cause]:
    if (value := get_path(obj, field)) is not None and value < minimum:
        yield invalid(field, value, f"must be greater than or equal to {minimum}")


def _workload(obj: Object) -> Iterator[Cause]:
    yield from _at_least(obj, "spec.replicas", 0)
    labels = get_path(obj, "spec.template.metadata.labels") or {}
    yield from _labels("spec.template.labels", labels)
    if not (get_path(obj, "spec.selector.matchLabels") or {}).items() <= labels.items():
        detail = "`selector` does not match template `labels`"
        yield invalid("spec.template.metadata.labels", labels, detail)


def _service(obj: Object) -> Iterator[Cause]:
    spec = obj.get("spec") or {}
    if spec.get("type", "ClusterIP") not in _SERVICE_TYPES:
        yield unsupported("spec.type", spec["type"], _SERVICE_TYPES)
    yield from _labels("spec.selector", spec.get("selector"))
    ports: list[Any] = spec.get("ports") or []
    for index, port in enumerate(ports):
        if len(ports) > 1 and not port.get("name"):
            yield required(f"spec.ports[{index}].name")
        for name in ("port", "targetPort"):
            if isinstance(number := port.get(name), int) and not 1 <= number <= 65535:
                detail = "must be between 1 and 65535, inclusive"
                yield invalid(f"spec.ports[{index}].{name}", number, detail)


def _role(obj: Object) -> Iterator[Cause]:
    for index, rule in enumerate(obj.get("rules") or ()):
        names = ("verbs",) if rule.get("nonResourceURLs") else ("verbs", "apiGroups", "resources")
        yield from (required(f"rules[{index}].{name}") for name in names if not rule.get(name))


def _lease(obj: Object) -> Iterator[Cause]:
    yield from _at_least(obj, "spec.leaseDurationSeconds", 1)
    yield from _at_least(obj, "spec.leaseTransitions", 0)


_RULES: Mapping[str, Callable[[Object], Iterator[Cause]]] = {
    **dict.fromkeys(("DaemonSet", "Deployment", "ReplicaSet", "StatefulSet"), _workload),
    **dict.fromkeys(("ConfigMap", "Secret"), _data),
    **dict.fromkeys(("ClusterRole", "Role"), _role),
    "Lease": _lease,
    "Service": _service,
}
