"""Generates docs/reference/x-swarmpy.md: `python -m tests.reference.x_swarmpy`.

The template has the headings and the examples. Each key of swarmpy/manifest/schema.yaml is
described below the first example that uses it.
"""

import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import yaml

ROOT = Path(__file__).parents[2]
PAGE = ROOT / "docs/reference/x-swarmpy.md"
TEMPLATE = Path(__file__).with_suffix(".md.in").read_text()
EXAMPLE = re.compile(r"^```yaml\n(.*?)^```\n", re.MULTILINE | re.DOTALL)
SCHEMA = (ROOT / "swarmpy/manifest/schema.yaml").read_text()
TYPES = {
    "text": "string",
    "closed": "mapping",
    "open": "mapping",
    "pairs": "mapping of strings",
    "budget": "integer or percentage",
    "ratio": "percentage",
}


def _entries(node: Any) -> Iterator[tuple[Any, Any]]:
    """Yield the key and value nodes of a mapping, including merged ones."""
    for key, value in node.value if isinstance(node, yaml.MappingNode) else ():
        yield from _entries(value) if key.value == "<<" else [(key, value)]


def _type(kind: str) -> str:
    if kind.endswith("{}"):
        return f"for each name: {_type(kind[:-2])}"
    if "|" in kind:
        return " or ".join(map(_type, kind.split("|")))
    if kind.endswith("[]"):
        return f"list of {_type(kind[:-2])}s"
    if kind.startswith("enum("):
        return ", ".join(f"`{word}`" for word in kind[5:-1].split(","))
    return TYPES.get(kind, kind)


def _used(node: Any, data: Any, prefix: str | None = None) -> Iterator[tuple[int, str]]:
    """Yield the line in the schema and the description of each key that `data` uses.

    Standard Compose keys, which have no `prefix`, get an empty description.
    """
    for key, value in _entries(node):
        is_leaf = isinstance(value, yaml.ScalarNode)
        line = f"{key.value} {value.value}" if is_leaf else f"{key.value}."
        name, kind, _, text = line.split(" ", 3)
        items = data if isinstance(data, list) else [data]
        found = [one[name] for one in items if isinstance(one, dict) and name in one]
        if not found:
            continue
        if value.start_mark.line < key.start_mark.line:  # a YAML alias
            anchor = SCHEMA.splitlines()[value.start_mark.line].split()[0]
            text += f" It has the same keys as `{anchor}`." * (anchor != name)
        is_own = prefix is not None and name != "x-swarmpy"
        text = text.replace("*", r"\*")
        yield key.start_mark.line, f"- `{prefix}{name}` ({_type(kind)}): {text}\n" * is_own
        inner = f"{prefix}{name}." if is_own else "" if name == "x-swarmpy" else None
        if kind.endswith("{}"):
            found, inner = [x for one in found for x in one.values()], inner and f"{inner}NAME."
        children = [x for one in found for x in (one if isinstance(one, list) else [one])]
        yield from _used(value, children, inner)


def page() -> str:
    root = yaml.compose(SCHEMA, yaml.SafeLoader)
    lines = enumerate(SCHEMA.splitlines())
    missing = {n: line.strip() for n, line in lines if " - " in line and not line.startswith("#")}

    def with_keys(example: re.Match[str]) -> str:
        used = _used(root, yaml.safe_load(example[1]))
        keys = "".join(text for number, text in used if missing.pop(number, None))
        return f"{example[0]}\n{keys}" if keys else example[0]

    text = EXAMPLE.sub(with_keys, TEMPLATE)
    assert not missing, f"add these keys to an example in x_swarmpy.md.in: {missing}"
    return text


if __name__ == "__main__":
    PAGE.write_text(page())
