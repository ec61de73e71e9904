"""Lists the fields that a spec sets."""

from collections.abc import Collection, Iterator, Mapping
from typing import Any

from google.protobuf.message import Message


def set_fields(message: Message, prefix: str = "") -> Iterator[str]:
    """Yield the path of each field that is set, at any depth: "mounts", "mounts.target".

    Paths have no list indexes, so they can repeat. A message without content does not count.
    """
    for field, value in message.ListFields():
        path = prefix + field.name
        if field.message_type is None or isinstance(value, Mapping):
            yield path
            continue
        items = value if field.is_repeated else [value]
        if inner := [found for item in items for found in set_fields(item, f"{path}.")]:
            yield path
            yield from inner


def outermost(paths: Collection[str]) -> list[str]:
    """Return the paths in sorted order, without those whose parent is among them."""
    return sorted({path for path in paths if path.rpartition(".")[0] not in paths})


def is_map(field: Any) -> bool:
    """`field` is a descriptor, whose class depends on the protobuf implementation."""
    return field.message_type is not None and field.message_type.GetOptions().map_entry
