"""A port that is given by its number, or by what somebody calls it."""

from __future__ import annotations

from swarmpy.manifest.reader import Reader
from swarmpy.manifest.scalars import as_integer


def read_port(item: Reader, key: str) -> tuple[int, str]:
    """Return (number, "") or (0, name); (0, "") when nothing is said."""
    text = item.text(key)
    number = as_integer(text)
    if number is None:
        return 0, text
    if not 1 <= number <= 65535:
        item.fault(key, f"found {text}", "a port from 1 to 65535, or the name of one")
        return 1, ""
    return number, ""
