"""Parses null, booleans and numbers by the core schema of YAML 1.2.2 (§10.3.2).

22:22 and no are strings; 0o17 and 1e3 are numbers.
"""

import math
import re

NULLS = {"", "~", "null", "Null", "NULL"}
_TRUE = {"true", "True", "TRUE"}
_FALSE = {"false", "False", "FALSE"}
OLD_BOOLEANS = {"y": True, "yes": True, "on": True, "n": False, "no": False, "off": False}
"""The additional booleans of YAML 1.1, in lower case."""
_INTEGER = re.compile(r"[-+]?[0-9]+|0o[0-7]+|0x[0-9a-fA-F]+")
_FLOAT = re.compile(r"[-+]?(\.[0-9]+|[0-9]+(\.[0-9]*)?)([eE][-+]?[0-9]+)?")


def as_boolean(text: str) -> bool | None:
    """Parse a boolean; None if `text` is not one."""
    if text in _TRUE:
        return True
    return False if text in _FALSE else None


def as_integer(text: str) -> int | None:
    """Parse an integer; None if `text` is not one."""
    if len(text) > 64 or not _INTEGER.fullmatch(text):
        return None
    return int(text, {"0o": 8, "0x": 16}.get(text[:2], 10))


def as_number(text: str) -> float | None:
    """Parse a finite number; None if `text` is not one."""
    integer = as_integer(text)
    if integer is not None:
        return float(integer)
    if len(text) > 64 or not _FLOAT.fullmatch(text):
        return None
    number = float(text)
    return number if math.isfinite(number) else None
