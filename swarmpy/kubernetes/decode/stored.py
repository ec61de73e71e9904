"""Decodes one stored object, which has been through the API server's defaulting.

A default value decodes to the same spec as an absent field. Messages name the field, but no
position, because a stored object has no source file.
"""

import json
from collections.abc import Mapping
from typing import Any

from swarmpy.core.validation.errors import ERRORS_SHOWN_MAX
from swarmpy.errors import InvalidInput, InvalidManifest
from swarmpy.kubernetes.decode.context import DecodeContext, PriorityClass
from swarmpy.kubernetes.decode.load import LoadedObjects, check_stacks
from swarmpy.kubernetes.decode.objects import read_object
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder
from swarmpy.kubernetes.machinery.defaults import default_pull_policy
from swarmpy.kubernetes.machinery.schema import Object, Schema, schema_of
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.tree import Entry, MappingNode, Scalar, SequenceNode, SourcePosition, Value

_FILE_MODE = {"defaultMode": 0o644}
_IMPLIED: Mapping[str, Object] = {
    "Probe": {
        "timeoutSeconds": 1,
        "periodSeconds": 10,
        "successThreshold": 1,
        "failureThreshold": 3,
    },
    "HTTPGetAction": {"path": "/"},
    "ConfigMapVolumeSource": _FILE_MODE,
    "DownwardAPIVolumeSource": _FILE_MODE,
    "ProjectedVolumeSource": _FILE_MODE,
    "SecretVolumeSource": _FILE_MODE,
    "ServiceAccountTokenProjection": {"expirationSeconds": 3600},
    "RollingUpdateDaemonSet": {"maxSurge": 0},
}
"""Struct name -> the defaults that a native spec expresses by leaving its field unset."""
_MANAGED_METADATA = ("finalizers", "ownerReferences", "managedFields")
"""Metadata that the manager acts on."""
_FILE = "object"


def decode_object(
    obj: Object, priorities: Mapping[str, PriorityClass] | None = None
) -> LoadedObjects:
    """Decode an object without resolving its references to other objects.

    Raises:
        InvalidInput: lists every invalid field.
    """
    obj = _without_defaults(obj, schema_of(obj))
    obj.pop("status", None)
    for key in _MANAGED_METADATA:
        obj.get("metadata", {}).pop(key, None)
    tree = _TreeBuilder()
    problems, builder = Problems(), ApplyRequestBuilder()
    context = DecodeContext(problems, priorities=dict(priorities or {}))
    try:
        read_object(tree.node(obj), context, builder)
        context.warn_about_ignored()
        if problems.is_clean:
            check_stacks(builder, problems)
        problems.raise_if_any()
    except InvalidManifest as error:
        lines = [_without_position(line) for line in error.message.splitlines()]
        paths = " ".join(line.partition(":")[0] for line in lines[:ERRORS_SHOWN_MAX])
        raise InvalidInput(
            "\n".join(lines), remedy="correct the object", fields={"paths": paths}
        ) from error
    warnings = [_without_position(line) for line in problems.warnings]
    return LoadedObjects(builder, warnings, list(dict.fromkeys(context.unenforced)))


def _without_position(line: str) -> str:
    return line.partition(" ")[2] if line.startswith(f"{_FILE}:") else line


def _without_defaults(value: Any, schema: Schema) -> Any:
    """Return a copy without the fields that `_implied_values` lists, and with pull policies."""
    if isinstance(value, list):
        return [_without_defaults(item, schema.items or schema) for item in value]
    if not isinstance(value, dict):
        return value
    struct = schema.ref.rpartition(".")[2]
    if struct == "Container":
        value = {"imagePullPolicy": default_pull_policy(value.get("image", "")), **value}
    implied = _implied_values(value, struct)
    return {
        key: _without_defaults(child, schema.child(key))
        for key, child in value.items()
        if key not in implied or implied[key] != child
    }


def _implied_values(value: Object, struct: str) -> Object:
    match struct:
        case "PodSpec":
            return {"serviceAccount": value.get("serviceAccountName")}
        case "ServicePort":
            return {"targetPort": value.get("port")}
        case _:
            return _IMPLIED.get(struct, {})


class _TreeBuilder:
    """Converts JSON to a syntax tree. Positions number the values, which keeps errors in order."""

    def __init__(self) -> None:
        self._count = 0

    def node(self, value: Any) -> Value:
        self._count += 1
        place = SourcePosition(_FILE, self._count, 1)
        if isinstance(value, dict):
            nodes = {key: self.node(child) for key, child in value.items()}
            return MappingNode(place, {key: Entry(node.place, node) for key, node in nodes.items()})
        if isinstance(value, list):
            return SequenceNode(place, tuple(map(self.node, value)))
        is_text = isinstance(value, str)
        return Scalar(place, value if is_text else json.dumps(value), plain=not is_text)
