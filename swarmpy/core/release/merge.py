"""Applies to a running stack only the changes that come from its variables.

A field depends on a variable if it differs between two results of the same Compose text. All other
fields stay as they run, with the changes that commands have made.
"""

from collections.abc import Iterable
from typing import Any

from google.protobuf.json_format import MessageToDict, ParseDict

from swarmpy.core.stack.spec_diff import ITEM_KEY_FIELDS
from swarmpy.pb.specs_pb2 import StackSpec

_FILES = ("configs", "secrets")


def with_variable_changes(
    running: StackSpec, resolved: StackSpec, earlier: Iterable[StackSpec]
) -> StackSpec:
    """Return `running` with the fields in which `resolved` differs from any `earlier` result.

    The configs and secrets of `resolved` replace those of the same name.
    """
    merged, new = _tree(running), _tree(resolved)
    for base in map(_tree, earlier):
        merged = _merged(base, new, merged)
    spec = ParseDict(merged, StackSpec())
    for table in _FILES:
        by_name = {
            one.name: one for source in (running, resolved) for one in getattr(source, table)
        }
        getattr(spec, table).extend(by_name.values())
    return spec


def _tree(spec: StackSpec) -> dict[str, Any]:
    fields: Any = {one.name: value for one, value in spec.ListFields() if one.name not in _FILES}
    return MessageToDict(StackSpec(**fields), preserving_proto_field_name=True)


def _merged(base: Any, new: Any, current: Any) -> Any:
    """Return `current` with the changes from `base` to `new`. None stands for an absent field."""
    if new == base:
        return current
    sides = (base, new, current)
    if all(isinstance(one, dict) for one in sides):
        values = {key: _merged(*(one.get(key) for one in sides)) for key in {**current, **new}}
        return {key: value for key, value in values.items() if value is not None}
    if all(map(_has_unique_keys, sides)):
        keyed = ({_key(item): item for item in one} for one in sides)
        return list(_merged(*keyed).values())
    # What a command has removed stays removed.
    if current is None and isinstance(base, dict) and isinstance(new, dict) and "name" in new:
        return None
    return new


def _has_unique_keys(value: Any) -> bool:
    """Return whether a value is a list of messages that their keys tell apart."""
    if not (isinstance(value, list) and all(isinstance(item, dict) for item in value)):
        return False
    return len(set(map(_key, value))) == len(value)


def _key(item: dict[str, Any]) -> str:
    """Return what identifies an item of a list, such as its name or its target."""
    for field in ITEM_KEY_FIELDS:
        if item.get(field):
            return str(item[field])
    return ""
