"""A three-way merge for protobuf messages: applies the difference between two to a third.

The Kubernetes form of a spec has fewer fields than the spec. Rebuilding the spec from an edited
object would lose the others, so only the fields that the edit changed are copied.
"""

from __future__ import annotations

from typing import Any

from google.protobuf.message import Message


def carry_over(before: Message, after: Message, to: Message) -> None:
    """Apply the changes from `before` to `after` to `to`. All three have the same type."""
    for field in before.DESCRIPTOR.fields:
        one, other = getattr(before, field.name), getattr(after, field.name)
        if _is_map(field):
            _carry_entries(one, other, getattr(to, field.name), field)
        elif field.is_repeated:
            if list(one) != list(other):
                _carry_items(one, other, getattr(to, field.name), field)
        elif field.has_presence and not after.HasField(field.name):
            if before.HasField(field.name):
                to.ClearField(field.name)
        elif field.message_type is not None:
            if before.HasField(field.name):
                carry_over(one, other, getattr(to, field.name))
            else:
                getattr(to, field.name).CopyFrom(other)
        elif one != other or (field.has_presence and not before.HasField(field.name)):
            setattr(to, field.name, other)


def _is_map(field: Any) -> bool:
    return field.message_type is not None and field.message_type.GetOptions().map_entry


def _carry_entries(one: Any, other: Any, to: Any, field: Any) -> None:
    is_message = field.message_type.fields_by_name["value"].message_type is not None
    for key in [key for key in one if key not in other]:
        to.pop(key, None)
    for key in other:
        if key not in one or one[key] != other[key]:
            if is_message:
                to[key].CopyFrom(other[key])
            else:
                to[key] = other[key]


def _carry_items(one: Any, other: Any, to: Any, field: Any) -> None:
    """Merge items by position if the lengths are equal; otherwise replace the list."""
    if field.message_type is not None and len(one) == len(other) == len(to):
        for before, after, target in zip(one, other, to, strict=True):
            carry_over(before, after, target)
    else:
        del to[:]
        to.extend(other)
