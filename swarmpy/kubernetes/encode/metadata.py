"""Encoding helpers: object metadata, quantities, timestamps and durations."""

from collections.abc import Mapping
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any

from swarmpy.core.model.kubernetes.kubernetes_object import resource_version

_BINARY = (("Ti", 1 << 40), ("Gi", 1 << 30), ("Mi", 1 << 20), ("Ki", 1 << 10))


def omit_empty(**fields: Any) -> dict[str, Any]:
    """Return the fields whose value is not zero, False or empty."""
    return {name: value for name, value in fields.items() if value}


def sorted_by_key(entries: Mapping[str, str]) -> dict[str, str]:
    """Return a mapping sorted by key, because protobuf maps have no stable order."""
    return {key: entries[key] for key in sorted(entries)}


def cpu_quantity(nano_cpus: int) -> str:
    """Format a CPU quantity, such as "2" or "500m". Return "" for zero."""
    if not nano_cpus:
        return ""
    whole, rest = divmod(nano_cpus, 1_000_000_000)
    return f"{max(1, round(nano_cpus / 1_000_000))}m" if rest else str(whole)


def byte_quantity(length_bytes: int) -> str:
    """Format a byte quantity, such as "128Mi". Return "" for zero."""
    for unit, factor in _BINARY:
        if length_bytes and not length_bytes % factor:
            return f"{length_bytes // factor}{unit}"
    return str(length_bytes) if length_bytes else ""


def int_if_whole(number: float) -> float | int:
    """Return 3 for 3.0, so that it prints without a fraction."""
    return int(number) if number == int(number) else number


def metadata(
    row: Any,
    name: str,
    *,
    namespace: str = "",
    labels: Mapping[str, str] | None = None,
    annotations: Mapping[str, str] | None = None,
    owner: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Return the Kubernetes metadata for a stored object. `owner` is its controller."""
    fields: dict[str, Any] = {"name": name}
    if namespace:
        fields["namespace"] = namespace
    fields["uid"] = row.id
    fields["resourceVersion"] = resource_version(row.version)
    fields["creationTimestamp"] = timestamp(row.created_at_ms)
    if labels:
        fields["labels"] = sorted_by_key(labels)
    if annotations:
        fields["annotations"] = sorted_by_key(annotations)
    if owner:
        fields["ownerReferences"] = [{**owner, "controller": True}]
    return fields


def owner_reference(api_version: str, kind: str, name: str, uid: str) -> dict[str, Any]:
    """Return an OwnerReference."""
    return {"apiVersion": api_version, "kind": kind, "name": name, "uid": uid}


def timestamp(at_ms: int) -> str | None:
    """Format a time as RFC 3339 with second precision. Return None for 0."""
    return _format_time(at_ms // 1000) if at_ms else None


@lru_cache(maxsize=4096)
def _format_time(at_s: int) -> str:
    return f"{datetime.fromtimestamp(at_s, UTC):%Y-%m-%dT%H:%M:%SZ}"


@lru_cache(maxsize=4096)
def parse_timestamp(text: str) -> float:
    """Parse the output of `timestamp` into seconds since the Unix epoch."""
    return datetime.fromisoformat(text).timestamp()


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
"""(upper limit in seconds, main unit, unit of the remainder).

Source: Kubernetes, apimachinery, duration.HumanDuration.
"""


def human_duration(duration_s: float) -> str:
    """Format a duration as kubectl does: 90s, 5m10s, 3h, 4d2h. Negative values (clock
    skew) are 0s.
    """
    total_s = max(0, int(duration_s))
    for limit_s, (unit_s, name), minor_unit in _STEPS:
        if total_s < limit_s:
            text = f"{total_s // unit_s}{name}"
            rest = total_s % unit_s // minor_unit[0] if minor_unit else 0
            return f"{text}{rest}{minor_unit[1]}" if minor_unit and rest else text
    raise AssertionError(duration_s)


def format_age(text: str | None, now_s: float) -> str:
    """Format the time elapsed since a timestamp."""
    return human_duration(now_s - parse_timestamp(text)) if text else "<unknown>"
