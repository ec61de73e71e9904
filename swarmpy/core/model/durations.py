"""Parses and formats durations in the syntax of Go, with days and weeks."""

import re
from math import inf

_DURATION_PART = re.compile(r"([0-9]++\.?+[0-9]*+|\.[0-9]++)(ns|[uµμ]s|ms|[smhdw])")
_SECONDS = {
    "ns": 1e-9, "us": 1e-6, "µs": 1e-6, "μs": 1e-6, "ms": 1e-3,
    "s": 1.0, "m": 60.0, "h": 3600.0, "d": 86400.0, "w": 604800.0,
}  # fmt: skip
_SHOWN_UNITS = ((86400, "d"), (3600, "h"), (60, "m"), (1, "s"))


def duration_s(text: str) -> float | None:
    """Parse "1h30m", "1.5s", "250ms" or "0" into seconds; None if it is invalid or negative."""
    text = text.removeprefix("+")
    if text in {"0", "-0"}:
        return 0.0
    total, end = 0.0, 0
    while part := _DURATION_PART.match(text, end):
        total += float(part[1]) * _SECONDS[part[2]]
        end = part.end()
    return total if 0 < end == len(text) and total < inf else None


def format_duration(seconds: float) -> str:
    """Format a duration in its largest unit: 3m, 2h, 5d. Negative durations become 0s."""
    whole = max(0, int(seconds))
    for unit_s, name in _SHOWN_UNITS:
        if whole >= unit_s:
            return f"{whole // unit_s}{name}"
    return "0s"
