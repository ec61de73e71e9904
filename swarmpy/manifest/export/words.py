"""How values of specs are written in a Compose file: the way back from the readers.

Whoever writes a field takes it out of a copy of the spec; what is left then has no words in
Compose, and people are told so.
"""

from __future__ import annotations

from collections.abc import Mapping
from decimal import Decimal
from typing import Any, TypeVar

from google.protobuf.message import Message

from swarmpy.pb.types_pb2 import Budget

M = TypeVar("M", bound=Message)


def copy_of(message: M) -> M:
    """Return a copy to take fields out of."""
    copied = type(message)()
    copied.CopyFrom(message)
    return copied


def take(message: Message, field: str) -> Any:
    """Return what a field holds, as a value of its own, and take it out; None where it is unset."""
    described = message.DESCRIPTOR.fields_by_name[field]
    value = getattr(message, field)
    if described.is_repeated:
        is_map = isinstance(value, Mapping)
        value = dict(sorted(value.items())) if is_map else [_own(item) for item in value]
    elif described.has_presence:
        value = _own(value) if message.HasField(field) else None
    message.ClearField(field)
    return value


def _own(value: Any) -> Any:
    return copy_of(value) if isinstance(value, Message) else value


def left(message: Message, path: str) -> list[str]:
    """Return the fields that nobody took."""
    return [f"{path}.{field.name}" for field, _ in message.ListFields()]


def said(values: Mapping[str, Any]) -> dict[str, Any]:
    """Return only what says something: no empty text, list or mapping, no zero, no None."""
    return {key: value for key, value in values.items() if value}


def word(choices: Mapping[str, Any], value: Any) -> str:
    """Return the first word that a reader takes for `value`."""
    return next((text for text, meant in choices.items() if meant == value), "")


def duration(seconds: float | None) -> str:
    """Return "90s"; "" for none and for 0."""
    return f"{Decimal(repr(seconds)).normalize():f}s" if seconds else ""


def size(number: int) -> str:
    """Return bytes as "64m" where they are whole, else as they are; "" for 0."""
    for power, unit in ((30, "g"), (20, "m"), (10, "k")):
        if number and number % (1 << power) == 0:
            return f"{number >> power}{unit}"
    return f"{number}b" if number else ""


def budget(of: Budget | None) -> str:
    """Return "3" or "25%"; "" for none."""
    if of is None:
        return ""
    return str(of.count) if of.HasField("count") else f"{round(of.ratio * 100)}%"
