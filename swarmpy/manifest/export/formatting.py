"""Helpers that format spec values for a Compose file.

Exporters take each field out of a copy of the spec. The fields that remain have no Compose key and
are reported to the user.
"""

from collections.abc import Mapping
from collections.abc import Set as AbstractSet
from copy import deepcopy
from decimal import Decimal
from typing import Any

from google.protobuf.message import Message

from swarmpy.core.model.fields import set_fields
from swarmpy.pb.types_pb2 import Budget


def take(message: Message, field: str) -> Any:
    """Clear a field and return a copy of its value; None for an unset field with presence."""
    descriptor = message.DESCRIPTOR.fields_by_name[field]
    value = getattr(message, field)
    if descriptor.is_repeated:
        is_map = isinstance(value, Mapping)
        value = dict(sorted(value.items())) if is_map else [_detached(item) for item in value]
    elif descriptor.has_presence:
        value = _detached(value) if message.HasField(field) else None
    message.ClearField(field)
    return value


def _detached(value: Any) -> Any:
    return deepcopy(value) if isinstance(value, Message) else value


def remaining_fields(message: Message, path: str) -> list[str]:
    """Return the paths of the fields that are still set."""
    return [f"{path}.{field.name}" for field, _ in message.ListFields()]


def fields_among(message: Message, paths: AbstractSet[str], path: str) -> list[str]:
    """Return those of `paths` that are set. It is for nested fields, which are not taken out."""
    return [f"{path}.{name}" for name in sorted(paths & set(set_fields(message)))]


def non_empty(values: Mapping[str, Any]) -> dict[str, Any]:
    """Drop the empty values: None, False, zero, and empty strings, lists and mappings."""
    return {key: value for key, value in values.items() if value}


def keyword_for(choices: Mapping[str, Any], value: Any) -> str:
    """Return the first keyword that maps to `value`, or an empty string."""
    return next((text for text, choice in choices.items() if choice == value), "")


def duration(seconds: float | None) -> str:
    """Format seconds as "90s"; "" for None and 0."""
    return f"{Decimal(repr(seconds)).normalize():f}s" if seconds else ""


def size(number: int) -> str:
    """Format bytes in the largest unit that divides them, such as "64m"; "" for 0."""
    for power, unit in ((30, "g"), (20, "m"), (10, "k")):
        if number and number % (1 << power) == 0:
            return f"{number >> power}{unit}"
    return f"{number}b" if number else ""


def budget(value: Budget | None) -> str:
    """Format a budget as "3" or "25%"; "" for None."""
    if value is None:
        return ""
    return str(value.count) if value.HasField("count") else f"{round(value.ratio * 100)}%"
