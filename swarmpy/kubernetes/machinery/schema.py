"""One schema model for built-in kinds (from schema.json) and for custom resources."""

import json
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import cache
from pathlib import Path
from typing import Any

from swarmpy.errors import InvalidInput

type Object = dict[str, Any]

_ALIASES = {
    ("batch/v2alpha1", "CronJob"): "batch/v1beta1",
    ("apps/v1beta1", "DaemonSet"): "apps/v1beta2",
    ("apps/v1beta1", "ReplicaSet"): "apps/v1beta2",
}
"""Versions that SwarmPy accepts and Kubernetes has no type for -> a version with equal fields."""


@dataclass(frozen=True, eq=False, slots=True)
class Schema:
    """The type of a value, with the attributes of the field that holds it."""

    type: str
    """object, array, any, a scalar type of `OPENAPI_TYPES`, or a JSON schema union."""
    ref: str = ""
    """The name of a built-in struct, such as "core.v1.PodSpec"."""
    declared: Mapping[str, Schema] = field(default_factory=dict)
    """The properties of an object that is not a built-in struct."""
    items: Schema | None = None
    """The type of array items, or of the values of undeclared properties."""
    required: Sequence[str] = ()
    enum: Sequence[Any] = ()
    default: Any = None
    atomic: bool = False
    list_type: str = ""
    list_keys: Sequence[str] = ()
    patch_strategy: str = ""
    merge_key: str = ""
    number: Sequence[int] = ()
    """The protobuf field number, after the numbers of the inlined structs that contain it."""
    pointer: bool = False
    """Whether Go distinguishes the zero value from an unset field."""
    keep_empty: bool = False
    """Whether the Go field lacks `omitempty`."""
    openapi: Mapping[str, Any] = field(default_factory=dict)
    """The source of a custom resource's schema. Empty for built-in types."""

    @property
    def properties(self) -> Mapping[str, Schema]:
        return _struct_fields(self.ref) if self.ref else self.declared

    def child(self, name: str) -> Schema:
        """Return the schema of a property or map value, or `ANY` if it is unknown."""
        return self.properties.get(name) or self.items or ANY

    def allows(self, name: str) -> bool:
        return self.type != "object" or self.items is not None or name in self.properties


@dataclass(frozen=True, slots=True)
class Resource:
    """A kind in one API version."""

    api_version: str
    kind: str
    plural: str
    """Empty for options and for kinds that exist only as subresources."""
    namespaced: bool
    schema: Schema


ANY = Schema("any")
OPENAPI_TYPES: Mapping[str, Object] = {
    "string": {"type": "string"},
    "boolean": {"type": "boolean"},
    "int32": {"type": "integer", "format": "int32"},
    "int64": {"type": "integer", "format": "int64"},
    "double": {"type": "number", "format": "double"},
    "byte": {"type": "string", "format": "byte"},
    "date-time": {"type": "string", "format": "date-time"},
    "micro-time": {"type": "string", "format": "date-time"},
    "quantity": {"oneOf": [{"type": "string"}, {"type": "number"}]},
    "int-or-string": {"oneOf": [{"type": "integer"}, {"type": "string"}]},
    "raw": {"type": "object"},
}


def find_resource(api_version: str, kind: str) -> Resource | None:
    """Return a built-in kind. Options such as DeleteOptions exist in every API version."""
    kinds = _data()["kinds"]
    version = _ALIASES.get((api_version, kind), api_version)
    entry = kinds.get(f"{version} {kind}") or kinds.get(f"meta.k8s.io/v1 {kind}")
    if entry is None or (kind == "Status" and api_version not in {"v1", "meta.k8s.io/v1"}):
        return None
    return Resource(api_version, kind, entry[1], entry[2], named_type(entry[0]))


def custom_resources(definition: Object) -> list[Resource]:
    """Return one resource for each served version of a CustomResourceDefinition."""
    spec = definition["spec"]
    return [
        Resource(
            f"{spec['group']}/{version['name']}",
            spec["names"]["kind"],
            spec["names"]["plural"],
            spec.get("scope") == "Namespaced",
            from_openapi((version.get("schema") or {}).get("openAPIV3Schema") or {}, root=True),
        )
        for version in spec["versions"]
        if version.get("served")
    ]


def schema_of(obj: Object, schema: Schema | None = None) -> Schema:
    """Return `schema` if given, else the object's built-in schema, else an open schema."""
    if schema is not None:
        return schema
    resource = find_resource(str(obj.get("apiVersion")), str(obj.get("kind")))
    return resource.schema if resource else from_openapi({}, root=True)


def from_openapi(source: Mapping[str, Any], *, root: bool = False) -> Schema:
    """Convert a structural schema. `root` adds apiVersion, kind and metadata.

    Raises:
        InvalidInput: the schema is not structural.
    """
    if not isinstance(source, dict):
        raise InvalidInput(f"invalid schema {source!r}: expected an object")
    kind = source.get("type") or ("object" if root else "any")
    if kind not in ("object", "array", "string", "integer", "number", "boolean", "any"):
        raise InvalidInput(f"invalid schema: unsupported type {kind!r}")
    declared = {name: from_openapi(one) for name, one in (source.get("properties") or {}).items()}
    if root or source.get("x-kubernetes-embedded-resource"):
        declared |= {"apiVersion": named_type("string"), "kind": named_type("string")}
        declared["metadata"] = named_type("meta.v1.ObjectMeta")
    inner = source.get("items" if kind == "array" else "additionalProperties")
    is_open = inner is True or source.get("x-kubernetes-preserve-unknown-fields") or not source
    if source.get("x-kubernetes-int-or-string"):
        kind = "int-or-string"
    return Schema(
        {"integer": "int64", "number": "double"}.get(kind, kind),
        declared=declared,
        items=from_openapi(inner) if isinstance(inner, dict) else ANY if is_open else None,
        required=source.get("required") or (),
        enum=source.get("enum") or (),
        default=source.get("default"),
        atomic=source.get("x-kubernetes-map-type") == "atomic",
        list_type=source.get("x-kubernetes-list-type", ""),
        list_keys=source.get("x-kubernetes-list-map-keys", ()),
        openapi=source or {"x-kubernetes-preserve-unknown-fields": True},
    )


@cache
def named_type(name: str) -> Schema:
    """Return a built-in type: a scalar, a struct, "[]T" for a list or "{}T" for a map."""
    if name.startswith(("[]", "{}")):
        return Schema("array" if name[0] == "[" else "object", items=named_type(name[2:]))
    if "." not in name:
        return Schema(name)
    entry = _data()["types"][name]
    return Schema("object", name, required=entry.get("required", ()), atomic="atomic" in entry)


def openapi_name(ref: str) -> str:
    """Return the name under which Kubernetes publishes a built-in struct."""
    return str(_data()["types"][ref]["name"])


def get_path(value: Any, path: str) -> Any:
    """Return the value at a dotted path, or None."""
    for name in path.split("."):
        value = value.get(name) if isinstance(value, dict) else None
    return value


@cache
def _struct_fields(ref: str) -> Mapping[str, Schema]:
    return {
        name: replace(named_type(entry["type"]), **{k: v for k, v in entry.items() if k != "type"})
        for name, entry in _data()["types"][ref]["fields"].items()
    }


@cache
def _data() -> Any:
    return json.loads(Path(__file__).with_name("schema.json").read_bytes())
