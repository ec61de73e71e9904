"""Normalizes values as a round trip through Kubernetes' Go types does."""

import base64
import copy
from collections.abc import Mapping
from datetime import UTC, datetime
from typing import Any

from swarmpy.kubernetes.machinery.quantity import canonical_quantity
from swarmpy.kubernetes.machinery.schema import ANY, Object, Schema
from swarmpy.kubernetes.machinery.validation import decode_base64

_ZERO_VALUES: Mapping[str, Any] = {
    "string": "",
    "byte": "",
    "boolean": False,
    "int32": 0,
    "int64": 0,
    "double": 0,
    "int-or-string": 0,
    "quantity": "0",
    "object": {},
}
_NEVER_EMPTY = frozenset(("int-or-string", "quantity", "raw", "date-time", "micro-time"))
"""Scalars that are structs in Go, to which omitempty does not apply."""


def normalize(value: Any, schema: Schema) -> Any:
    """Return a normalized copy of a value that passes `check_types`.

    Unknown fields, nulls and empty omitempty fields are dropped. Fields that Go always writes get
    their zero value, except `status`. Quantities, times and base64 become canonical.
    """
    if value is None and not schema.openapi:
        value = _ZERO_VALUES.get(schema.type)
    if isinstance(value, dict) and schema.type == "object":
        return _struct(value, schema) if schema.ref else _mapping(value, schema)
    if isinstance(value, list) and schema.type == "array":
        return [normalize(item, schema.items or ANY) for item in value]
    return None if value is None else _scalar(value, schema.type)


def format_time(time: datetime, timespec: str = "seconds") -> str:
    return time.astimezone(UTC).isoformat(timespec=timespec).replace("+00:00", "Z")


def _scalar(value: Any, form: str) -> Any:
    if form == "quantity":
        return canonical_quantity(value)
    if form == "byte":
        return base64.b64encode(decode_base64(value)).decode()
    if form in {"date-time", "micro-time"}:
        timespec = "seconds" if form == "date-time" else "microseconds"
        return format_time(datetime.fromisoformat(value), timespec)
    if isinstance(value, float) and value.is_integer():
        return int(value)
    return copy.deepcopy(value) if isinstance(value, dict | list) else value


def _struct(value: Object, schema: Schema) -> Object:
    result = {}
    for name, field in schema.properties.items():
        child = value.get(name)
        is_kept = field.keep_empty or field.pointer or field.ref or field.type in _NEVER_EMPTY
        if child is None:
            is_nil = field.pointer or field.items or field.type not in _ZERO_VALUES
            if is_nil or not is_kept or (name == "status" and field.ref and "kind" in value):
                continue
        if child or is_kept or (child is not None and field.type.startswith("schema-or")):
            result[name] = normalize(child, field)
    return result


def _mapping(value: Object, schema: Schema) -> Object:
    """Normalize a Go map or an object of a custom resource, which also gets its defaults here."""
    result = {}
    for name, child in value.items():
        field = schema.child(name)
        is_pruned = child is None and field.openapi and not field.openapi.get("nullable")
        if schema.allows(name) and not is_pruned:
            result[name] = normalize(child, field)
    for name, field in schema.properties.items():
        if name not in result and field.default is not None:
            result[name] = normalize(field.default, field)
    return result
