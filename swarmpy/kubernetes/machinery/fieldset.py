"""Sets of field paths, their FieldsV1 encoding, and the structured merge that uses them.

A path is a tuple of FieldsV1 keys: `f:name` for a field, `k:{...}` for an item of a keyed list and
`v:...` for an item of a set. Source: Kubernetes' Server-Side Apply reference.
"""

import json
from collections.abc import Iterator
from collections.abc import Set as AbstractSet
from dataclasses import dataclass, field
from typing import Any

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes.machinery.errors import compact_json
from swarmpy.kubernetes.machinery.schema import ANY, Object, Schema

type Path = tuple[str, ...]
_ABSENT: Any = object()


@dataclass(slots=True)
class Comparison:
    changed: set[Path] = field(default_factory=set)
    """Added and modified paths."""
    removed: set[Path] = field(default_factory=set)


def encode_fields(paths: AbstractSet[Path]) -> Object:
    root: Object = {}
    for path in sorted(paths):
        node = root
        for depth, key in enumerate(path):
            if not node and path[:depth] in paths:
                node["."] = {}
            node = node.setdefault(key, {})
    return root


def decode_fields(node: Any, prefix: Path = ()) -> set[Path]:
    """Decode FieldsV1. Raises ValueError if it is malformed."""
    if not isinstance(node, dict):
        raise ValueError("FieldsV1 must consist of objects")  # noqa: TRY004
    paths = {prefix} if prefix and (not node or "." in node) else set()
    for key, child in node.items():
        if key.startswith(("k:{", "v:")):
            paths |= decode_fields(child, (*prefix, key[:2] + compact_json(json.loads(key[2:]))))
        elif key.startswith("f:"):
            paths |= decode_fields(child, (*prefix, key))
    return paths


def format_path(path: Path) -> str:
    """Format a path as in conflict messages: `.spec.containers[name="web"].image`."""

    def element(key: str) -> str:
        if key.startswith("k:"):
            pairs = (f"{name}={compact_json(one)}" for name, one in json.loads(key[2:]).items())
            return f"[{','.join(pairs)}]"
        return f".{key[2:]}" if key.startswith("f:") else f"[={key[2:]}]"

    return "".join(map(element, path))


def fields_of(value: Any, schema: Schema, path: Path = ()) -> set[Path]:
    """Return the paths that a manager owns after it applies `value`."""
    children = _children(value, schema)
    if children is None:
        return {path}
    paths = set()
    for key, child, child_schema in children:
        paths |= fields_of(child, child_schema, (*path, key))
        if isinstance(value, list) or child == {} or key[2:] not in schema.properties:
            paths.add((*path, key))
    return paths


def check_list_keys(value: Any, schema: Schema, path: Path = ()) -> None:
    """Raise InvalidInput if an item of an associative list has a duplicate key or none."""
    seen = set()
    for key, child, child_schema in _children(value, schema) or ():
        if key == "k:{}":
            raise InvalidInput(
                f"{format_path(path)}: associative list with keys has an element that omits all"
                f" key fields {compact_json(_list_keys(schema))}"
            )
        if key in seen:
            raise InvalidInput(
                f"{format_path(path)}: duplicate entries for key {format_path((key,))}"
            )
        seen.add(key)
        check_list_keys(child, child_schema, (*path, key))


def compare(old: Any, new: Any, schema: Schema) -> Comparison:
    result = Comparison()
    _compare(old, new, schema, (), result)
    return result


def merge(live: Any, applied: Any, schema: Schema) -> Any:
    """Merge `applied` into `live`. The result shares structure with both."""
    left, right = _children(live, schema), _children(applied, schema)
    if left and applied is None:
        return live
    if left is None or right is None or type(live) is not type(applied):
        return applied
    if isinstance(applied, dict):
        return live | {k: merge(live.get(k), one, schema.child(k)) for k, one in applied.items()}
    return list(_merge_list(left, right))


def remove_unowned(
    value: Any, schema: Schema, previous: AbstractSet[Path], owned: AbstractSet[Path]
) -> Any:
    """Remove the fields that a manager applied before (`previous`) and that are now unowned."""

    def members(value: Any) -> set[Path]:
        return _with_parents(fields_of(value, schema), schema)

    previous, everything = _with_parents(previous, schema), members(value)
    kept = members(_remove(value, schema, previous, ())) | _with_parents(owned, schema)
    kept = members(_remove(value, schema, everything - kept, ()))
    return _remove(value, schema, (everything - kept) & previous, ())


def _list_keys(schema: Schema) -> list[str]:
    return list(schema.list_keys or filter(None, [schema.merge_key]))


def _children(value: Any, schema: Schema) -> list[tuple[str, Any, Schema]] | None:
    """Return the key, value and schema of each child, or None for a scalar or atomic value."""
    if isinstance(value, dict) and not schema.atomic and schema.type in {"object", "any", "raw"}:
        return [(f"f:{name}", child, schema.child(name)) for name, child in value.items()]
    is_merged = not schema.list_type and "merge" in schema.patch_strategy
    if not isinstance(value, list) or not (schema.list_type in {"map", "set"} or is_merged):
        return None
    items, names = schema.items or ANY, _list_keys(schema)
    if schema.list_type == "set" or not names:
        return [(f"v:{compact_json(item)}", item, Schema("any", atomic=True)) for item in value]

    def key(item: Any) -> str:
        pairs = ((name, (item or {}).get(name, items.child(name).default)) for name in names)
        return "k:" + compact_json({name: one for name, one in pairs if one is not None})

    return [(key(item), item, items) for item in value]


def _compare(old: Any, new: Any, schema: Schema, path: Path, result: Comparison) -> None:
    left, right = _group(old, schema), _group(new, schema)
    if old is _ABSENT:
        result.changed.add(path)
    elif new is _ABSENT:
        result.removed.add(path)
    elif old == new and isinstance(old, bool) == isinstance(new, bool):
        return
    elif not (left or right) or any(
        group is None and value is not None for group, value in ((left, old), (right, new))
    ):
        result.changed.add(path)
    left, right = left or {}, right or {}
    for key in left.keys() | right.keys():
        child_schema = (right.get(key) or left[key])[1]
        before, after = (side[key][0] if key in side else _ABSENT for side in (left, right))
        _compare(before, after, child_schema, (*path, key), result)


def _group(value: Any, schema: Schema) -> dict[str, tuple[Any, Schema]] | None:
    """Index the children by key. Items that share a key become one atomic value."""
    children = _children(value, schema)
    if children is None:
        return None
    groups: dict[str, tuple[Any, Schema]] = {}
    for key, child, child_schema in children:
        groups[key] = ((groups[key][0], child) if key in groups else child, child_schema)
    return groups


def _merge_list(
    live: list[tuple[str, Any, Schema]], applied: list[tuple[str, Any, Schema]]
) -> Iterator[Any]:
    """Yield the applied items in their order, with the other items near their old positions."""
    existing = {key: item for key, item, _ in live}
    wanted = {key for key, _, _ in applied}
    shared = [key for key, _, _ in applied if key in existing]
    position = 0
    for key, item, schema in applied:
        while position < len(live) and live[position][0] != key:
            if live[position][0] not in wanted:
                yield live[position][1]
            elif shared and live[position][0] == shared[0]:
                break
            position += 1
        if shared and key == shared[0]:
            shared.pop(0)
            position += 1
        is_unique = sum(other == key for other, _, _ in live) == 1
        yield merge(existing[key], item, schema) if is_unique else item
    yield from (item for key, item, _ in live[position:] if key not in wanted)


def _with_parents(paths: AbstractSet[Path], root: Schema) -> set[Path]:
    """Add the declared fields that lead to each path, so that emptied structs are removed too."""
    result = set(paths)
    for path in paths:
        schema = root
        for depth, key in enumerate(path[:-1], 1):
            if key.startswith("f:") and key[2:] in schema.properties:
                result.add(path[:depth])
            schema = schema.child(key[2:])
    return result


def _remove(value: Any, schema: Schema, paths: AbstractSet[Path], prefix: Path) -> Any:
    children = _children(value, schema)
    if not children:
        return value
    kept = [
        (key, _remove(child, child_schema, paths, (*prefix, key)))
        for key, child, child_schema in children
        if (*prefix, key) not in paths
    ]
    if isinstance(value, list):
        return [child for _, child in kept] or None
    return {key[2:]: child for key, child in kept} or None
