"""Generates Pods and Jobs from the OpenAPI schema: a minimal object plus some of its fields.

Values are plausible, but not all are valid. kube-apiserver decides which ones are.
"""

import copy
import random
from collections.abc import Iterator
from typing import Any

from swarmpy.kubernetes.machinery.schema import Schema, find_resource

FieldPath = tuple[str, ...]

SECOND = "[1]"
"""In a path, selects the second item of a list instead of the first."""
DISTINCT = {
    **dict.fromkeys(("containers", "initContainers", "volumes"), "name"),
    "volumeMounts": "mountPath",
}
EXEC = {"exec": {"command": ["true"]}}
TERM = {"topologyKey": "zone", "labelSelector": {"matchLabels": {"a": "b"}}}
NODE_TERM = {"matchExpressions": [{"key": "a", "operator": "In", "values": ["b"]}]}
CLAIM = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
FILE = {"path": "file", "fieldRef": {"fieldPath": "metadata.name"}}
NAMED = {"name": "a"}
MINIMAL = {
    "PodSpec": {
        "containers": [{"name": "a", "image": "app:1"}],
        "restartPolicy": "Never",
        "serviceAccountName": "default",
    },
    "Container": {"name": "a", "image": "app:1"},
    "Probe": EXEC,
    "LifecycleHandler": EXEC,
    "ExecAction": EXEC["exec"],
    "Volume": {"name": "v"},
    "VolumeMount": {"name": "v", "mountPath": "/v"},
    "PodAffinityTerm": TERM,
    "NodeSelectorTerm": NODE_TERM,
    "NodeSelectorRequirement": NODE_TERM["matchExpressions"][0],
    "LabelSelectorRequirement": NODE_TERM["matchExpressions"][0],
    "TopologySpreadConstraint": TERM | {"maxSkew": 1, "whenUnsatisfiable": "DoNotSchedule"},
    "Toleration": {"key": "a", "effect": "NoExecute"},
    "PersistentVolumeClaimSpec": CLAIM,
    "DownwardAPIVolumeFile": FILE,
    "ResourceFieldSelector": {"resource": "requests.cpu", "containerName": "a"},
    "SecretVolumeSource": {"secretName": "a"},
    "EnvFromSource": {"configMapRef": NAMED},
    "HostAlias": {"ip": "127.0.0.1", "hostnames": ["a"]},
    "SeccompProfile": {"type": "RuntimeDefault"},
    "AppArmorProfile": {"type": "RuntimeDefault"},
    "HostPathVolumeSource": {"path": "/a"},
    "Sysctl": {"name": "net.core.somaxconn"},
    "PodFailurePolicyRule": {"action": "FailJob", "onExitCodes": {"operator": "In", "values": [1]}},
    "ServiceAccountTokenProjection": {"path": "token"},
    "VolumeProjection": {"secret": NAMED},
    "NFSVolumeSource": {"server": "a", "path": "/a"},
    **dict.fromkeys(
        (
            "ConfigMapVolumeSource", "ConfigMapProjection", "SecretProjection",
            "ConfigMapEnvSource", "SecretEnvSource", "ConfigMapKeySelector", "SecretKeySelector",
            "PodDNSConfigOption", "LocalObjectReference",
        ),
        NAMED,
    ),
}  # fmt: skip
"""Struct -> what a valid one needs beyond its required fields."""
ALTERNATIVES = (
    {"exec", "httpGet", "tcpSocket", "grpc", "sleep"},
    {"fieldRef", "resourceFieldRef"},
    {"configMapRef", "secretRef"},
    {
        "secret",
        "configMap",
        "downwardAPI",
        "serviceAccountToken",
        "podCertificate",
        "clusterTrustBundle",
    },
)
STRINGS = {
    "apiVersion": ["v1"],
    "fieldPath": [
        "metadata.name", "metadata.uid", "metadata.namespace", "metadata.labels",
        "metadata.annotations", "metadata.labels['a']", "spec.nodeName", "spec.serviceAccountName",
        "status.hostIP", "status.hostIPs", "status.podIP", "status.podIPs",
    ],
    "resource": [
        f"{group}.{name}"
        for group in ("requests", "limits")
        for name in ("cpu", "memory", "ephemeral-storage", "hugepages-2Mi")
    ],
    **dict.fromkeys(("ip", "hostIP", "nameservers", "host"), ("127.0.0.1", "0.0.0.0", "::1")),
    "operator": ["In", "NotIn", "Exists", "DoesNotExist", "Gt", "Equal"],
    "medium": ["Memory", "HugePages"],
    **dict.fromkeys(("add", "drop"), ("NET_ADMIN", "CAP_NET_ADMIN", "all", "")),
    "name": ["a", "linux", "net.core.somaxconn", "kernel/shm_rmid_forced", "A b_1"],
    "type": ["Localhost", "Unconfined", "Directory", "File", "FileOrCreate", "Socket"],
}  # fmt: skip
VALUES = {
    "string": ["a", "/a/b", "a/b", "a.b-c", "A b", "{{a}} $(B)", "1", ""],
    "boolean": [True, False],
    "int32": [1, 0, 3, 5000],
    "int64": [1, 0, 5000, 1_000_000],
    "quantity": ["1", "1m", "1Mi", "0"],
    "int-or-string": [80, "http"],
}
RESOURCES = ("cpu", "memory", "ephemeral-storage", "a.example/b")


def root(kind: str) -> Schema:
    return find_resource("v1" if kind == "Pod" else "batch/v1", kind).schema


def fields(schema: Schema, path: FieldPath = ()) -> Iterator[tuple[FieldPath, Any]]:
    """Yield the path of each scalar field with each of its values, and each struct as None."""
    if schema.type == "array":
        yield from fields(schema.items, path)
        if schema.items.ref:
            yield from (
                change
                for change in fields(schema.items, (*path, SECOND))
                if change[1] is None or len(change[0]) == len(path) + 2
            )
    elif schema.ref:
        yield path, None
        for name, child in schema.properties.items():
            if name not in {"metadata", "ephemeralContainers", "template"}:
                yield from fields(child, (*path, name))
    elif schema.items is not None:
        for key in RESOURCES if schema.items.type == "quantity" else ("a", "a.example/b"):
            yield from fields(schema.items, (*path, key))
    else:
        yield from ((path, value) for value in _values(schema, path[-1]))


def _values(schema: Schema, name: str) -> list[Any]:
    return list(
        schema.enum or (schema.type == "string" and STRINGS.get(name)) or VALUES[schema.type]
    )


def minimal(schema: Schema, name: str = "") -> Any:
    if schema.type == "array":
        return [minimal(schema.items, name)]
    if schema.type != "object":
        return _values(schema, name)[0]
    required = {key: minimal(schema.child(key), key) for key in schema.required}
    if schema.ref.endswith("TemplateSpec"):
        required["spec"] = minimal(schema.child("spec"))
    found = required | copy.deepcopy(MINIMAL.get(schema.ref.rpartition(".")[2], {}))
    return (
        found | {"name": "init", "restartPolicy": "Always"} if name == "initContainers" else found
    )


def with_field(current: Any, schema: Schema, path: FieldPath, value: Any, name: str = "") -> Any:
    """Return `current`, or else the minimal value of its schema, with a field set."""
    if schema.type == "array":
        first, *rest = current or [None]
        if path[:1] != (SECOND,):
            return [with_field(first, schema.items, path, value, name), *rest]
        second = with_field(rest and rest[0], schema.items, path[1:], value, name)
        if name in DISTINCT:
            second |= {DISTINCT[name]: f"{second[DISTINCT[name]]}2"}
        return [first or minimal(schema.items, name), second]
    current = current or minimal(schema, name)
    if not path:
        return current if value is None else value
    key = path[0]
    others = next((one - {key} for one in ALTERNATIVES if key in one), ())
    child = with_field(current.get(key), schema.child(key), path[1:], value, key)
    return {other: item for other, item in current.items() if other not in others} | {key: child}


def build(kind: str, *changes: tuple[FieldPath, Any]) -> Any:
    """Return a Pod or Job with these fields of its spec. Its volume is mounted."""
    schema = root(kind).child("spec")
    spec = minimal(schema)
    for path, value in changes:
        spec = with_field(spec, schema, path, value)
    pod = spec if kind == "Pod" else spec["template"]["spec"]
    volume = pod.setdefault("volumes", [{"name": "v", "emptyDir": {}}])[0]
    pod["containers"][0].setdefault("volumeMounts", [{"name": volume["name"], "mountPath": "/v"}])
    version = "v1" if kind == "Pod" else "batch/v1"
    return {"apiVersion": version, "kind": kind, "metadata": {"name": "generated"}, "spec": spec}


def single_changes(kind: str) -> list[tuple[FieldPath, Any]]:
    return list(fields(root(kind).child("spec")))


def combined(valid: list[tuple[FieldPath, Any]], rng: random.Random) -> list[tuple[FieldPath, Any]]:
    """Return a few changes that mostly concern one part of the spec, where they may interact."""
    part = rng.choice(valid)[0][: rng.randint(1, 3)]
    related = [change for change in valid if change[0][: len(part)] == part]
    return [*rng.choices(related, k=3), *rng.choices(valid, k=2)]
