"""Builds the OpenAPI v3 and v2 documents that kubectl, helm and Terraform read."""

import copy
import hashlib
from collections.abc import Sequence
from typing import Any

from swarmpy.kubernetes.machinery.errors import compact_json
from swarmpy.kubernetes.machinery.schema import (
    OPENAPI_TYPES,
    Object,
    Resource,
    Schema,
    openapi_name,
)

OPENAPI_V2_CONTENT_TYPE = "application/com.github.proto-openapi.spec.v2.v1.0+protobuf"
_GVK = "x-kubernetes-group-version-kind"
_PARAMETERS = ("dryRun", "fieldManager", "fieldValidation")
_INFO = {"title": "SwarmPy", "version": "v1.37"}
_SCHEMAS = "#/components/schemas/"
_DEFINITIONS = "#/definitions/"
_INT_OR_STRING = "io.k8s.apimachinery.pkg.util.intstr.IntOrString"
_QUANTITY = "io.k8s.apimachinery.pkg.api.resource.Quantity"
_JSON_SCHEMA = "io.k8s.apiextensions-apiserver.pkg.apis.apiextensions.v1.JSONSchemaProps"
_V2_SCALARS = {
    _INT_OR_STRING: {"type": "string", "format": "int-or-string"},
    _QUANTITY: {"type": "string"},
}
"""v2 has no unions. Clients recognize these two by their names."""
_V3_ONLY = frozenset({"allOf", "anyOf", "oneOf", "not", "nullable", "default"})


def openapi_v3_index(resources: Sequence[Resource]) -> Object:
    """Return /openapi/v3. A URL changes when a custom resource's schema does."""
    paths = {}
    for root in sorted({_root(one) for one in resources}):
        content = [(one.kind, one.schema.openapi) for one in resources if _root(one) == root]
        digest = hashlib.sha256(compact_json([_INFO, content]).encode()).hexdigest()
        paths[root] = {"serverRelativeURL": f"/openapi/v3/{root}?hash={digest}"}
    return {"paths": paths}


def openapi_v3(resources: Sequence[Resource], root: str) -> Object | None:
    """Return the document for "api/v1" or "apis/GROUP/VERSION", or None if it is not served."""
    selected = [one for one in resources if _root(one) == root]
    if not selected:
        return None
    paths = {}
    for one in selected:
        if one.plural:
            paths[_collection(one)] = {"post": _operation(one, "post")}
            paths[_collection(one) + "/{name}"] = {"patch": _operation(one, "patch")}
    components = {"schemas": copy.deepcopy(_definitions(selected))}
    return {"openapi": "3.0.0", "info": dict(_INFO), "paths": paths, "components": components}


def openapi_v2_json(resources: Sequence[Resource]) -> bytes:
    """Return /openapi/v2 as JSON. Terraform derives the types of its attributes from it."""
    paths = {}
    for one in resources:
        if one.plural:
            paths[_collection(one)] = {"post": _v2_operation(one, "post")}
            paths[_collection(one) + "/{name}"] = {"patch": _v2_operation(one, "patch")}
    definitions = {name: _to_v2(one) for name, one in _definitions(resources).items()}
    for name in definitions.keys() & {_JSON_SCHEMA}:  # These hold any JSON value.
        any_values = {"default": {}, "example": {}, "enum": {"type": "array", "items": {}}}
        definitions[name]["properties"] |= any_values
    document = {"swagger": "2.0", "info": _INFO, "paths": paths}
    return compact_json(document | {"definitions": definitions | _V2_SCALARS}).encode()


def _v2_operation(resource: Resource, action: str) -> Object:
    operation = _operation(resource, action)
    operation["consumes"] = list(operation.pop("requestBody")["content"])
    for parameter in operation["parameters"]:
        parameter.update(parameter.pop("schema"))
    return operation


def _to_v2(schema: Any) -> Any:
    """Convert a v3 schema. What v2 cannot express becomes a schema that accepts any value."""
    if not isinstance(schema, dict):
        return schema
    for name, source in ((_INT_OR_STRING, "int-or-string"), (_QUANTITY, "quantity")):
        if schema.get("oneOf") == OPENAPI_TYPES[source]["oneOf"]:
            return {"$ref": _DEFINITIONS + name}
    result = {key: value for key, value in schema.items() if key not in _V3_ONLY}
    if reference := _reference(schema):
        return result | {"$ref": reference}
    if _is_open(schema):
        for keyword in ("items", "properties", "type"):
            result.pop(keyword, None)
    for keyword in result.keys() & {"items", "additionalProperties"}:
        result[keyword] = _to_v2(result[keyword])
    if properties := result.get("properties"):
        result["properties"] = {name: _to_v2(one) for name, one in properties.items()}
    result.pop("required", None)
    required = [] if _is_open(schema) else _required(schema)
    return result | ({"required": required} if required else {})


def _reference(schema: Object) -> str:
    """Return the v2 reference that a v3 schema stands for, or ""."""
    found = "" if "type" in schema else (schema.get("allOf") or [{}])[0].get("$ref", "")
    return found.replace(_SCHEMAS, _DEFINITIONS)


def _is_open(schema: Object) -> bool:
    """Return whether a v2 client would refuse valid values if it knew the schema's structure."""
    is_untyped_list = schema.get("type") == "array" and "items" not in schema
    return bool(
        schema.get("nullable")
        or schema.get("x-kubernetes-preserve-unknown-fields")
        or is_untyped_list
    )


def _required(schema: Object) -> list[str]:
    properties = schema.get("properties") or {}
    return [
        name
        for name in schema.get("required") or ()
        if not {"default", "nullable"} & properties.get(name, {}).keys()
    ]


def openapi_v2_protobuf(resources: Sequence[Resource]) -> bytes:
    """Return /openapi/v2 as a gnostic `Document` message. Clients validate `List` files with it."""
    paths = b""
    for one in resources:
        if one.plural:
            queries = (
                _field(2, "query") + _field(4, name) + _field(6, "string") for name in _PARAMETERS
            )
            operation = b"".join(
                _field(8, _field(1, _field(2, _field(3, query)))) for query in queries
            )
            operation += _extension(13, _GVK, _gvk(one))
            paths += _named(2, _collection(one) + "/{name}", _field(8, operation))
    definitions = (
        _named(1, name, _v2_schema(one)) for name, one in _definitions(resources).items()
    )
    info = _field(1, _INFO["title"]) + _field(2, _INFO["version"])
    return _field(1, "2.0") + _field(2, info) + _field(8, paths) + _field(9, b"".join(definitions))


def _root(resource: Resource) -> str:
    return ("apis/" if "/" in resource.api_version else "api/") + resource.api_version


def _collection(resource: Resource) -> str:
    scope = "/namespaces/{namespace}" if resource.namespaced else ""
    return f"/{_root(resource)}{scope}/{resource.plural}"


def _gvk(resource: Resource) -> Object:
    group, _, version = resource.api_version.rpartition("/")
    return {"group": group, "version": version, "kind": resource.kind}


def _operation(resource: Resource, action: str) -> Object:
    types, parameters = ["json"], dict.fromkeys(_PARAMETERS, "string")
    if action == "patch":
        types = ["apply-patch+yaml", "json-patch+json", "merge-patch+json"]
        types += ["strategic-merge-patch+json"] if resource.schema.ref else []
        parameters["force"] = "boolean"
    return {
        "parameters": [
            {"name": k, "in": "query", "schema": {"type": v}} for k, v in parameters.items()
        ],
        "requestBody": {"content": {f"application/{one}": {"schema": {}} for one in types}},
        "responses": {"200": {"description": "OK"}},
        "x-kubernetes-action": action,
        _GVK: _gvk(resource),
    }


def _definitions(resources: Sequence[Resource]) -> Object:
    definitions: Object = {}
    for one in resources:
        gvk = _gvk(one)
        if one.schema.ref:
            name = _define(one.schema, definitions)
        else:
            name = ".".join([*reversed(gvk["group"].split(".")), gvk["version"], one.kind])
            implicit = ("apiVersion", "kind", "metadata")
            properties = {key: _describe(one.schema.child(key), definitions) for key in implicit}
            properties = (one.schema.openapi.get("properties") or {}) | properties
            definitions[name] = {**one.schema.openapi, "type": "object", "properties": properties}
        definitions[name].setdefault(_GVK, []).append(gvk)
    return definitions


def _define(schema: Schema, definitions: Object) -> str:
    name = openapi_name(schema.ref)
    if name not in definitions:
        entry = definitions[name] = {"type": "object"}
        entry["properties"] = {k: _describe(v, definitions) for k, v in schema.properties.items()}
        entry |= {"required": list(schema.required)} if schema.required else {}
    return name


def _describe(schema: Schema, definitions: Object) -> Object:
    result = dict(OPENAPI_TYPES.get(schema.type, {}))
    if schema.ref:
        result = {"allOf": [{"$ref": _SCHEMAS + _define(schema, definitions)}]}
    elif schema.items:
        keyword = "items" if schema.type == "array" else "additionalProperties"
        result = {"type": schema.type, keyword: _describe(schema.items, definitions)}
    attributes = {
        "default": schema.default,
        "enum": schema.enum,
        "x-kubernetes-list-type": schema.list_type,
        "x-kubernetes-list-map-keys": schema.list_keys,
        "x-kubernetes-map-type": schema.atomic and "atomic",
        "x-kubernetes-patch-strategy": schema.patch_strategy,
        "x-kubernetes-patch-merge-key": schema.merge_key,
    }
    return result | {name: value for name, value in attributes.items() if value}


def _v2_schema(schema: Any) -> bytes:
    """Encode a v3 schema. What v2 cannot express becomes a schema that accepts any value."""
    if not isinstance(schema, dict):
        return b""
    result = b"".join(
        _extension(31, k, v) for k, v in schema.items() if k.startswith("x-kubernetes-")
    )
    if reference := _reference(schema):
        return result + _field(1, reference)
    if _is_open(schema) or "type" not in schema:
        return result
    result += _field(22, _field(1, schema["type"]))
    if "items" in schema:
        result += _field(23, _field(1, _v2_schema(schema["items"])))
    if "additionalProperties" in schema:
        result += _field(21, _field(1, _v2_schema(schema["additionalProperties"])))
    if properties := schema.get("properties"):
        result += _field(25, b"".join(_named(1, k, _v2_schema(v)) for k, v in properties.items()))
        result += b"".join(_field(19, name) for name in _required(schema))
    return result


def _extension(number: int, name: str, value: Any) -> bytes:
    return _named(number, name, _field(2, compact_json(value)))


def _named(number: int, name: str, value: bytes) -> bytes:
    return _field(number, _field(1, name) + _field(2, value))


def _field(number: int, value: str | bytes) -> bytes:
    data = value.encode() if isinstance(value, str) else value
    return _varint(number << 3 | 2) + _varint(len(data)) + data


def _varint(value: int) -> bytes:
    return bytes([value]) if value < 128 else bytes([value & 127 | 128]) + _varint(value >> 7)
