"""Formats protobuf enum values for display."""

from typing import Any


def enum_value_name(enum: Any, number: int) -> str:
    """Return the display name of an enum value: "running" for TaskState 512."""
    prefix = "".join(f"_{char}" if char.isupper() else char for char in enum.name)
    value = enum.values_by_number.get(number)
    if value is None:
        return str(number)
    name: str = value.name
    return name.removeprefix(prefix.strip("_").upper() + "_").lower().replace("_", "-")
