"""Decodes Kubernetes' protobuf request bodies to JSON objects, driven by the schema."""

import base64
import json
import struct
from collections.abc import Mapping
from datetime import UTC, datetime, timedelta
from typing import Any

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.machinery.normalize import format_time, normalize
from swarmpy.kubernetes.machinery.schema import Object, Schema, find_resource, named_type

_MAGIC = b"k8s\0"
_JSON_SCHEMA = "apiextensions.v1.JSONSchemaProps"
type _Fields = Mapping[int, list[Any]]


def decode_protobuf(body: bytes) -> Object:
    """Return the object in a protobuf envelope, as the client would have sent it in JSON.

    Raises:
        InvalidInput: the body is malformed or its kind is unknown.
    """
    if not body.startswith(_MAGIC):
        raise InvalidInput("invalid protobuf body: the k8s prefix is missing")
    try:
        envelope = _parse(body[len(_MAGIC) :])
        type_meta = _parse(_last(envelope, 1))
        version, kind = _last(type_meta, 1).decode(), _last(type_meta, 2).decode()
        resource = find_resource(version, kind)
        if resource is None:
            raise InvalidInput(f"cannot decode {version} {kind} from protobuf", remedy="send JSON")
        decoded = _struct(_last(envelope, 2), resource.schema)
        result: Object = normalize(decoded | {"apiVersion": version, "kind": kind}, resource.schema)
    except (ValueError, TypeError, OverflowError, RecursionError, struct.error) as error:
        raise InvalidInput(f"invalid protobuf body: {error}") from error
    return result


def _varint(data: bytes, position: int) -> tuple[int, int]:
    value = 0
    for index, byte in enumerate(data[position : position + 10]):
        value |= (byte & 127) << 7 * index
        if byte < 128:
            return value, position + index + 1
    raise ValueError("truncated integer")


def _parse(data: bytes) -> _Fields:
    """Return the values of each field number: integers for varints, otherwise bytes."""
    fields: dict[int, list[Any]] = {}
    position = 0
    while position < len(data):
        tag, position = _varint(data, position)
        wire_type, values = tag & 7, fields.setdefault(tag >> 3, [])
        if wire_type in {0, 2}:
            size, position = _varint(data, position)
        elif wire_type in {1, 5}:
            size = 8 if wire_type == 1 else 4
        else:
            raise ValueError(f"unsupported wire type {wire_type}")
        if wire_type == 0:
            values.append(size)
        else:
            values.append(data[position : position + size])
            position += size
    if position > len(data):
        raise ValueError("truncated field")
    return fields


def _last(fields: _Fields, number: int) -> bytes:
    return _bytes(fields.get(number, [b""])[-1])


def _bytes(raw: Any) -> bytes:
    if not isinstance(raw, bytes):
        raise TypeError("expected a length-delimited field")
    return raw


def _signed(raw: Any) -> int:
    return int((raw + 2**63) % 2**64 - 2**63)


def _struct(data: bytes, schema: Schema) -> Object:
    messages: dict[tuple[int, ...], _Fields] = {(): _parse(data)}
    result = {}
    for name, field in schema.properties.items():
        path = tuple(field.number)
        for depth in range(1, len(path)):  # structs that JSON inlines are nested messages
            if path[:depth] not in messages:
                messages[path[:depth]] = _parse(_last(messages[path[: depth - 1]], path[depth - 1]))
        if path and (values := messages[path[:-1]].get(path[-1])):
            result[name] = _field(values, field)
    return result


def _field(values: list[Any], schema: Schema) -> Any:
    if schema.items is None:
        return _value(values[-1], schema)
    if schema.type == "array":
        return [_value(raw, schema.items) for raw in values]
    entries = [_parse(_bytes(raw)) for raw in values]
    return {_last(one, 1).decode(): _value(_last(one, 2), schema.items) for one in entries}


def _value(raw: Any, schema: Schema) -> Any:
    if schema.type in {"boolean", "int32", "int64"}:
        return bool(_signed(raw)) if schema.type == "boolean" else _signed(raw)
    data = _bytes(raw)
    if schema.ref:
        return _struct(data, schema)
    if schema.type in {"string", "byte"}:
        return (data if schema.type == "string" else base64.b64encode(data)).decode(
            errors="replace"
        )
    if schema.type == "double":
        return struct.unpack("<d", data)[0]
    if schema.type == "array":  # a list inside a map is wrapped in a message
        return _field(_parse(data).get(1, []), schema)
    return _wrapper(_parse(data), schema.type) if data else None


def _wrapper(fields: _Fields, form: str) -> Any:
    """Decode a message that has a custom JSON form."""

    def integer(number: int) -> int:
        return _signed(fields.get(number, [0])[-1])

    if form in {"date-time", "micro-time"}:
        elapsed = timedelta(seconds=integer(1), microseconds=integer(2) // 1000)
        return format_time(datetime(1970, 1, 1, tzinfo=UTC) + elapsed, "microseconds")
    if form == "int-or-string":
        return _last(fields, 3).decode() if integer(1) else integer(2)
    if form in {"quantity", "raw"}:
        text = _last(fields, 1).decode()
        return text if form == "quantity" else json.loads(text or "null")
    if form == "schema-or-bool":
        return _json_schema(_last(fields, 2)) if 2 in fields else bool(integer(1))
    if 2 not in fields:
        return _json_schema(_last(fields, 1))
    is_schemas = form == "schema-or-array"
    return [_json_schema(raw) if is_schemas else _bytes(raw).decode() for raw in fields[2]]


def _json_schema(raw: Any) -> Any:
    """Decode a schema inside a union, which `normalize` does not descend into."""
    schema = named_type(_JSON_SCHEMA)
    return normalize(_value(raw, schema), schema)
