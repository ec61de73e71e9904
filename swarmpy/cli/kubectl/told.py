from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from typing import Any

INDENT = "  "
_CAMEL_CASE_BOUNDARY = re.compile(r"(?<=[a-z0-9])(?=[A-Z])")


def describe_fields(fields: Mapping[str, Any], indent: str = "") -> Iterator[str]:
    """Yield one line per field, with nested fields indented, as `kubectl describe` does."""
    labels = {name: f"{field_title(name)}:" for name in fields}
    width = max((len(text) for text in labels.values()), default=0) + 2
    for name, value in fields.items():
        if isinstance(value, Mapping) and value:
            if all(isinstance(item, str) for item in value.values()):
                yield from _describe_pairs(f"{indent}{labels[name]:<{width}}", value)
            else:
                yield indent + labels[name]
                yield from describe_fields(value, indent + INDENT)
        elif isinstance(value, list) and value and isinstance(value[0], Mapping):
            yield indent + labels[name]
            yield from _describe_items(value, indent + INDENT)
        else:
            yield f"{indent}{labels[name]:<{width}}{_format_value(value)}"


def field_title(name: str) -> str:
    """Return "Ready Replicas" for readyReplicas. Keys that are not identifiers are unchanged."""
    if not name.isidentifier():
        return name
    words = _CAMEL_CASE_BOUNDARY.sub(" ", name)
    return words[:1].upper() + words[1:]


def _describe_pairs(prefix: str, value: Mapping[str, str]) -> Iterator[str]:
    for key in sorted(value):
        yield f"{prefix}{key}={value[key]}"
        prefix = " " * len(prefix)


def _describe_items(items: list[Mapping[str, Any]], indent: str) -> Iterator[str]:
    """Yield each item under its name, or on one line if it is short."""
    for item in items:
        plain = all(not isinstance(value, Mapping | list) for value in item.values())
        name = item.get("name", item.get("type"))
        rest = {key: value for key, value in item.items() if value is not name}
        if plain and "value" in item:
            yield f"{indent}{name}={item['value']}"
        elif name is not None and rest:
            yield f"{indent}{name}:"
            yield from describe_fields(rest, indent + INDENT)
        elif plain:
            yield indent + ", ".join(f"{key}={_format_value(value)}" for key, value in item.items())
        else:
            yield from describe_fields(item, indent)


def _format_value(value: Any) -> str:
    if isinstance(value, list):
        return " ".join(map(str, value)) or "<none>"
    return "<none>" if value in (None, "", {}) else str(value)
