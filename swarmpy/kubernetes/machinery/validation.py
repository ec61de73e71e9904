"""Finds and prunes unknown fields, and checks values against a schema."""

import base64
import math
import operator
import re
from collections.abc import Callable, Iterator, Mapping
from datetime import datetime
from fractions import Fraction
from typing import Any

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.machinery.errors import (
    Cause,
    InvalidObject,
    compact_json,
    invalid,
    required,
    unsupported,
)
from swarmpy.kubernetes.machinery.quantity import split_quantity
from swarmpy.kubernetes.machinery.schema import ANY, Object, Schema, schema_of

_PYTHON_TYPES: Mapping[str, tuple[str, tuple[type, ...]]] = {
    "object": ("object", (dict,)),
    "array": ("array", (list,)),
    "boolean": ("boolean", (bool,)),
    "double": ("number", (int, float)),
    "quantity": ("string or number", (str, int, float)),
    "int-or-string": ("integer or string", (int, str)),
    **dict.fromkeys(("int32", "int64"), ("integer", (int,))),
    **dict.fromkeys(("string", "byte", "date-time", "micro-time"), ("string", (str,))),
}
_PLAIN_TYPES = {"object": dict, "array": list, "boolean": bool, "string": str}
"""Schema types that accept every value of one Python type."""
_JSON_TYPES = {dict: "object", list: "array", bool: "boolean", int: "integer", float: "number"}
_INTEGER_BITS = {"int32": 31, "int-or-string": 31, "int64": 63}
_TIME = re.compile(r"\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d(\.\d+)?(Z|[+-]\d\d:\d\d)")
_SIZES: Mapping[type, tuple[str, str]] = {
    str: ("Length", "characters"),
    list: ("Items", "items"),
    dict: ("Properties", "properties"),
}


def find_unknown_fields(obj: Object, schema: Schema | None = None) -> list[str]:
    """Return the paths of fields that the schema lacks, such as "spec.containers[0].imag"."""
    unknown: list[str] = []
    _prune(obj, schema_of(obj, schema), "", unknown)
    return unknown


def prune(obj: Object, schema: Schema | None = None) -> Object:
    """Return a copy of the object without unknown fields."""
    pruned: Object = _prune(obj, schema_of(obj, schema), "", [])
    return pruned


def check_types(obj: Object, schema: Schema | None = None) -> list[Cause]:
    """Return the values that have the wrong type. Nulls and unknown fields are accepted."""
    return _check(obj, schema_of(obj, schema), "", [], constraints=False)


def require_types(obj: Object, schema: Schema | None = None) -> None:
    """Raise InvalidObject if `check_types` finds errors."""
    if causes := check_types(obj, schema):
        raise InvalidObject.from_causes(obj, causes)


def validate(obj: Object, schema: Schema | None = None) -> list[Cause]:
    """Check types and, for a defaulted custom resource, the constraints of its schema."""
    return _check(obj, schema_of(obj, schema), "", [], constraints=True)


def decode_base64(text: str) -> bytes:
    """Decode base64 as Go does, which ignores line breaks. Raises ValueError."""
    return base64.b64decode(text.replace("\n", "").replace("\r", ""), validate=True)


def _join(path: str, name: str) -> str:
    return f"{path}.{name}" if path else name


def _prune(value: Any, schema: Schema, path: str, unknown: list[str]) -> Any:
    if isinstance(value, list):
        items = schema.items or ANY
        return [_prune(one, items, f"{path}[{i}]", unknown) for i, one in enumerate(value)]
    if not isinstance(value, dict):
        return value
    pruned = {}
    for name, child in value.items():
        if schema.allows(name):
            pruned[name] = _prune(child, schema.child(name), _join(path, name), unknown)
        else:
            unknown.append(_join(path, name))
    return pruned


def _check(
    value: Any, schema: Schema, path: str, causes: list[Cause], *, constraints: bool
) -> list[Cause]:
    """Add the errors of a value and of its children to `causes`, and return that list."""
    if value is None and (not constraints or not schema.openapi or schema.openapi.get("nullable")):
        return causes
    if type(value) is not _PLAIN_TYPES.get(schema.type) and (
        error := _type_error(value, schema, path)
    ):
        causes.append(error)
        return causes
    if constraints and schema.openapi:
        causes += _check_rules(value, schema.openapi, path)
        causes += _check_duplicates(value, schema, path)
    if isinstance(value, dict):
        for name, child in value.items():
            _check(child, schema.child(name), _join(path, name), causes, constraints=constraints)
    elif isinstance(value, list):
        for index, item in enumerate(value):
            _check(item, schema.items or ANY, f"{path}[{index}]", causes, constraints=constraints)
    return causes


def _type_error(value: Any, schema: Schema, path: str) -> Cause | None:
    if schema.type not in _PYTHON_TYPES:
        return None
    expected, types = _PYTHON_TYPES[schema.type]
    if isinstance(value, float) and value.is_integer():
        value = int(value)
    if type(value) not in types:
        actual = "null" if value is None else _JSON_TYPES.get(type(value), "string")
        detail = f'{path} in body must be of type {expected}: "{actual}"'
        return Cause(path, "FieldValueTypeInvalid", f'Invalid value: "{actual}": {detail}')
    if isinstance(value, int) and (bits := _INTEGER_BITS.get(schema.type)):
        fits = -(2**bits) <= value < 2**bits
        return None if fits else invalid(path, value, f"must fit in {bits + 1} bits")
    return _format_error(value, schema.type, path)


def _format_error(value: Any, form: str, path: str) -> Cause | None:
    try:
        if form == "quantity":
            split_quantity(value)
        elif form == "byte":
            decode_base64(value)
        elif form in {"date-time", "micro-time"}:
            datetime.fromisoformat(value if _TIME.fullmatch(value) else "")
    except InvalidInput:
        return invalid(path, value, "must be a quantity such as 250m or 64Mi")
    except ValueError:
        if form == "byte":  # the value may be a secret, so it is not shown
            return Cause(path, "FieldValueInvalid", "Invalid value: illegal base64 data")
        return invalid(path, value, "must be an RFC 3339 time such as 2025-01-31T12:00:00Z")
    return None


def _check_rules(value: Any, rules: Mapping[str, Any], path: str) -> Iterator[Cause]:
    if rules.get("enum") and value not in rules["enum"]:
        choices = (one if isinstance(one, str) else compact_json(one) for one in rules["enum"])
        yield unsupported(path, value, choices)
    if isinstance(value, dict):
        for name in rules.get("required") or ():
            if name not in value:
                yield required(_join(path, name))
    if isinstance(value, str) and rules.get("format") in {"byte", "date-time"}:
        yield from filter(None, [_format_error(value, rules["format"], path)])
    if isinstance(value, str) and len(value) > (limit := rules.get("maxLength", math.inf)):
        yield Cause(path, "FieldValueTooLong", f"Too long: may not be more than {limit} bytes")
    for detail in (*_check_bounds(value, rules), *_check_combinators(value, rules, path)):
        yield invalid(path, value, f"{path} in body {detail}")


def _check_bounds(value: Any, rules: Mapping[str, Any]) -> Iterator[str]:
    if type(value) in (int, float) and math.isfinite(value):
        yield from _check_number(value, rules)
    elif type(value) in _SIZES:
        keyword, unit = _SIZES[type(value)]
        if len(value) < rules.get(f"min{keyword}", 0):
            yield f"should have at least {rules[f'min{keyword}']} {unit}"
        if keyword != "Length" and len(value) > rules.get(f"max{keyword}", math.inf):
            yield f"should have at most {rules[f'max{keyword}']} {unit}"
    if isinstance(value, str) and "pattern" in rules and not _matches(rules["pattern"], value):
        yield f"should match '{rules['pattern']}'"


def _check_number(value: float, rules: Mapping[str, Any]) -> Iterator[str]:
    limits: tuple[tuple[str, Callable[[Any, Any], bool], str], ...] = (
        ("minimum", operator.gt, "greater than"),
        ("maximum", operator.lt, "less than"),
    )
    for keyword, compare, words in limits:
        if keyword in rules and not compare(value, limit := rules[keyword]):
            if rules.get(f"exclusive{keyword.title()}"):
                yield f"should be {words} {limit}"
            elif value != limit:
                yield f"should be {words} or equal to {limit}"
    if (step := rules.get("multipleOf")) and Fraction(str(value)) % Fraction(str(step)):
        yield f"should be a multiple of {step}"


def _matches(pattern: str, value: str) -> bool:
    import re2  # noqa: PLC0415 - only custom resources need it, and the CLI must start quickly

    try:
        return re2.search(pattern, value) is not None
    except re2.error as error:
        raise InvalidInput(f"invalid pattern {pattern!r} in the schema: {error}") from error


def _check_combinators(value: Any, rules: Mapping[str, Any], path: str) -> Iterator[str]:
    def count(keyword: str) -> int:
        return sum(_satisfies(value, one, path) for one in rules[keyword])

    if rules.get("allOf") and count("allOf") < len(rules["allOf"]):
        yield "must validate all the schemas (allOf)"
    if rules.get("anyOf") and not count("anyOf"):
        yield "must validate at least one schema (anyOf)"
    if rules.get("oneOf") and count("oneOf") != 1:
        yield "must validate one and only one schema (oneOf)"
    if "not" in rules and _satisfies(value, rules["not"], path):
        yield "must not validate the schema (not)"


def _satisfies(value: Any, rules: Mapping[str, Any], path: str) -> bool:
    if any(_check_rules(value, rules, path)):
        return False
    if isinstance(value, list):
        return all(_satisfies(item, rules.get("items", {}), path) for item in value)
    properties = rules.get("properties", {}) if isinstance(value, dict) else {}
    return all(_satisfies(value[k], one, path) for k, one in properties.items() if k in value)


def _check_duplicates(value: Any, schema: Schema, path: str) -> Iterator[Cause]:
    if schema.list_type not in {"set", "map"} or not isinstance(value, list):
        return
    seen = set()
    for index, item in enumerate(value):
        is_keyed = schema.list_keys and isinstance(item, dict)
        key = compact_json(
            {name: item.get(name) for name in schema.list_keys} if is_keyed else item
        )
        if key in seen:
            yield Cause(f"{path}[{index}]", "FieldValueDuplicate", f"Duplicate value: {key}")
        seen.add(key)
