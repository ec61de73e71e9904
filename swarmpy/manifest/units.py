"""Parses sizes, ratios, budgets and port ranges."""

import re
from math import inf

from swarmpy.pb.types_pb2 import Budget

_DIGITS = "[0-9]++(?>(?:_[0-9]++)*)"
_SIZE = re.compile(
    rf"\+?((?:{_DIGITS}\.?+(?:{_DIGITS})?|\.{_DIGITS})(?:e[-+]?[0-9]+)?)\s*([kmgtp]?)i?b?",
    re.IGNORECASE | re.ASCII,
)
_POWERS = {"": 0, "k": 1, "m": 2, "g": 3, "t": 4, "p": 5}
_PORT_RANGE = re.compile(r"\+?([0-9]{1,20})(?:-\+?([0-9]{1,20}))?")


def size_bytes(text: str) -> int | None:
    """Parse "512m", "1.5GiB" or "1048576" into bytes (powers of 1024); None if it is invalid."""
    match = _SIZE.fullmatch(text.strip())
    if match is None:
        return None
    size = float(match[1]) * 1024 ** _POWERS[match[2].lower()]
    return int(size) if size < 1 << 63 else None


def ratio(text: str) -> float | None:
    """Parse "70%" or "0.7" into 0.7; None if it is invalid or negative."""
    try:
        number = float(text.removesuffix("%"))
    except ValueError:
        return None
    if not 0 <= number < inf:
        return None
    return number / 100 if text.endswith("%") else number


def budget(text: str) -> Budget | None:
    """Parse a number of tasks ("3") or a percentage ("25%"); None if it is invalid."""
    number = text.removesuffix("%")
    if not number.isdecimal() or len(number) > 9:
        return None
    if number == text:
        return Budget(count=int(number))
    return Budget(ratio=int(number) / 100) if int(number) <= 100 else None


def port_range(text: str) -> range | None:
    """Parse "80" or "8000-8010" into a range of ports; None if it is invalid."""
    match = _PORT_RANGE.fullmatch(text)
    if match is None:
        return None
    ports = range(int(match[1]), int(match[2] or match[1]) + 1)
    return ports if ports and ports[0] >= 1 and ports[-1] <= 65535 else None
