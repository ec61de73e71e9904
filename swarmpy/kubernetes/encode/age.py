"""How long something is or was, as kubectl's users read it: 90s, 5m10s, 3h, 4d2h."""

from __future__ import annotations

from swarmpy.kubernetes.encode.metadata import seconds

_M, _H, _D, _Y = 60, 3600, 86_400, 365 * 86_400
_STEPS = (
    (2 * _M, (1, "s"), None),
    (10 * _M, (_M, "m"), (1, "s")),
    (3 * _H, (_M, "m"), None),
    (8 * _H, (_H, "h"), (_M, "m")),
    (2 * _D, (_H, "h"), None),
    (8 * _D, (_D, "d"), (_H, "h")),
    (2 * _Y, (_D, "d"), None),
    (8 * _Y, (_Y, "y"), (_D, "d")),
    (float("inf"), (_Y, "y"), None),
)
"""Below so many seconds: in this unit, and the rest in that one.  Source: Kubernetes,
apimachinery, duration.HumanDuration."""


def span(length_s: float) -> str:
    """Return a length of time in one unit or two. Never negative: clocks differ."""
    whole = max(0, int(length_s))
    for limit_s, (unit_s, name), lesser in _STEPS:
        if whole < limit_s:
            text = f"{whole // unit_s}{name}"
            rest = whole % unit_s // lesser[0] if lesser else 0
            return f"{text}{rest}{lesser[1]}" if lesser and rest else text
    raise AssertionError(length_s)


def since(moment: str | None, now_s: float) -> str:
    """Return how long ago a timestamp was."""
    return span(now_s - seconds(moment)) if moment else "<unknown>"
