"""Finds out whether a message has certain fields or enum values set, at any depth.

Only the fields that can lead to one of them are visited, so a message of an unrelated type costs
one cache lookup.
"""

from functools import cache
from typing import Any, NamedTuple

from google.protobuf.message import Message

PACKAGE_PREFIX = "swarmpy.v1."


class _Step(NamedTuple):
    """A field that is wanted, or whose values may be or contain something wanted."""

    name: str
    has_presence: bool
    is_repeated: bool
    is_wanted: bool
    is_map: bool
    enum_numbers: frozenset[int]


def has_any(message: Message, names: tuple[str, ...]) -> bool:
    """Return whether one of `names`, each "Message.field" or "Enum.VALUE", is set in a message."""
    steps = _steps(message.DESCRIPTOR, names)
    for name, has_presence, is_repeated, is_wanted, is_map, enum_numbers in steps:
        if not (message.HasField(name) if has_presence else getattr(message, name)):
            continue
        if is_wanted:
            return True
        value = getattr(message, name)
        for item in value.values() if is_map else value[:] if is_repeated else (value,):
            if item in enum_numbers if enum_numbers else has_any(item, names):
                return True
    return False


def can_have(descriptor: Any, names: tuple[str, ...]) -> bool:
    """Return whether `has_any` can be true for a message of this type."""
    return bool(_steps(descriptor, names))


@cache
def names_in(descriptor: Any) -> frozenset[str]:
    """Return the names of all fields and enum values that a message of this type can contain."""
    names: set[str] = set()
    seen, pending = {descriptor}, [descriptor]
    while pending:
        for field in pending.pop().fields:
            names.add(_short(field.full_name))
            names.update(_enum_values(field))
            if field.message_type is not None and field.message_type not in seen:
                seen.add(field.message_type)
                pending.append(field.message_type)
    return frozenset(names)


@cache
def _steps(descriptor: Any, names: tuple[str, ...]) -> tuple[_Step, ...]:
    if not names or names_in(descriptor).isdisjoint(names):
        return ()
    steps = []
    for field in descriptor.fields:
        is_map = field.message_type is not None and field.message_type.GetOptions().map_entry
        item = field.message_type.fields_by_name["value"] if is_map else field
        numbers = frozenset(number for name, number in _enum_values(item).items() if name in names)
        is_wanted = _short(field.full_name) in names
        if is_wanted or numbers or (item.message_type and names_in(item.message_type) & {*names}):
            kind = field.has_presence, field.is_repeated
            steps.append(_Step(field.name, *kind, is_wanted, is_map, numbers))
    return tuple(steps)


def _enum_values(field: Any) -> dict[str, int]:
    enum = field.enum_type
    values = () if enum is None else enum.values
    return {f"{_short(enum.full_name)}.{value.name}": value.number for value in values}


def _short(full_name: str) -> str:
    return full_name.removeprefix(PACKAGE_PREFIX)
