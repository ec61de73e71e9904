"""Says an enum's value as people do."""

from __future__ import annotations

from typing import Any


def word(enum: Any, number: int) -> str:
    """Return an enum's value as people say it: of TaskState 512 is "running"."""
    prefix = "".join(f"_{char}" if char.isupper() else char for char in enum.name)
    value = enum.values_by_number.get(number)
    if value is None:
        return str(number)
    name: str = value.name
    return name.removeprefix(prefix.strip("_").upper() + "_").lower().replace("_", "-")
