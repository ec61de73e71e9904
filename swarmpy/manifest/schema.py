"""Builds the JSON Schema of SwarmPy's own keys in Compose files, from schema.yaml."""

from importlib.resources import files
from typing import Any

import yaml


def _scalar(kind: str, pattern: str) -> dict[str, Any]:
    """Accept `kind`, null, and strings that match `pattern` or contain a variable."""
    return {"type": [kind, "string", "null"], "pattern": rf"^\+?({pattern})$|{_VARIABLE}"}


_VARIABLE = r"\$[{A-Za-z_]"
_TEXT = {"type": ["string", "number", "boolean", "null"]}
_MAPPING = {"type": ["object", "null"]}
_CLOSED = _MAPPING | {"patternProperties": {"^x-(?!swarmpy$)": {}}, "additionalProperties": False}
_SCALARS: dict[str, dict[str, Any]] = {
    "text": _TEXT,
    "pairs": {"type": ["object", "array", "null"], "additionalProperties": _TEXT, "items": _TEXT},
    "boolean": _scalar("boolean", "[Tt]rue|TRUE|[Ff]alse|FALSE|[Yy]es|[Nn]o|[Oo]n|[Oo]ff|[YyNn]"),
    "integer": _scalar("integer", "-?[0-9_]+"),
    "number": _scalar("number", "[0-9._]+"),
    "ratio": _scalar("number", "[0-9.]+%?"),
    "budget": _scalar("integer", "[0-9]+%?"),
    "size": _scalar("number", "[0-9._]+ *[kmgtpKMGTP]?[iI]?[bB]?"),
    "duration": _scalar("integer", "0|([0-9.]+([num\u00b5\u03bc]?s|[mhdw]))+") | {"maximum": 0},
}


def compose_schema() -> dict[str, Any]:
    """Return the schema. It refers to no other document, and leaves the standard keys open."""
    keys = yaml.safe_load((files(__package__) / "schema.yaml").read_text(encoding="utf-8"))
    draft = "http://json-schema.org/draft-07/schema#"
    return {"$schema": draft, **_type("open", keys), "definitions": _SCALARS}


def _type(kind: str, nested: Any) -> dict[str, Any]:
    if kind.endswith("{}"):
        return _MAPPING | {"additionalProperties": _type(kind[:-2], nested)}
    if "|" in kind:
        return {"anyOf": [_type(one, nested) for one in kind.split("|")]}
    if kind.endswith("[]"):
        return {"type": ["array", "null"], "items": _type(kind[:-2], nested)}
    if kind.startswith("enum("):
        variable = {"type": ["string", "null"], "pattern": _VARIABLE}
        return {"anyOf": [{"enum": kind[5:-1].split(",")}, variable]}
    if kind in _SCALARS:
        return {"allOf": [{"$ref": f"#/definitions/{kind}"}]}  # siblings of $ref are ignored
    properties = {}
    for head, value in nested.items():
        line = f"{head} {value}" if isinstance(value, str) else f"{head}."
        key, inner, _, text = line.split(" ", 3)
        properties[key] = {"description": text, **_type(inner, value)}
    return {"properties": properties, **{"open": {}, "closed": _CLOSED}[kind]}
