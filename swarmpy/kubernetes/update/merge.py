"""A three-way merge for protobuf messages: applies the difference between two to a third.

The Kubernetes form of a spec has fewer fields than the spec. Rebuilding the spec from an edited
object would lose the others, so only the fields that the edit changed are copied.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.message import Message


def merge_changes(before: Message, after: Message, to: Message) -> None:
    """Apply the changes from `before` to `after` to `to`. All three have the same type."""
    for field in before.DESCRIPTOR.fields:
        old, new = getattr(before, field.name), getattr(after, field.name)
        if _is_map(field):
            _merge_map(old, new, getattr(to, field.name), field)
        elif field.is_repeated:
            if list(old) != list(new):
                _merge_list(old, new, getattr(to, field.name), field)
        elif field.has_presence and not after.HasField(field.name):
            if before.HasField(field.name):
                to.ClearField(field.name)
        elif field.message_type is not None:
            if before.HasField(field.name):
                merge_changes(old, new, getattr(to, field.name))
            else:
                getattr(to, field.name).CopyFrom(new)
        elif old != new or (field.has_presence and not before.HasField(field.name)):
            setattr(to, field.name, new)


def _is_map(field: Any) -> bool:
    return field.message_type is not None and field.message_type.GetOptions().map_entry


def _merge_map(old: Any, new: Any, to: Any, field: Any) -> None:
    is_message = field.message_type.fields_by_name["value"].message_type is not None
    for key in [key for key in old if key not in new]:
        to.pop(key, None)
    for key in new:
        if key not in old or old[key] != new[key]:
            if is_message:
                to[key].CopyFrom(new[key])
            else:
                to[key] = new[key]


def _merge_list(old: Any, new: Any, to: Any, field: Any) -> None:
    """Merge items by position if the lengths are equal; otherwise replace the list."""
    if field.message_type is not None and len(old) == len(new) == len(to):
        for before, after, target in zip(old, new, to, strict=True):
            merge_changes(before, after, target)
    else:
        del to[:]
        to.extend(new)
