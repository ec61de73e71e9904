"""Builds objects field by field: what says nothing is left out; numbers become quantities."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

_BINARY = (("Ti", 1 << 40), ("Gi", 1 << 30), ("Mi", 1 << 20), ("Ki", 1 << 10))


def given(**fields: Any) -> dict[str, Any]:
    """Return the fields that say something; 0, False and what is empty do not."""
    return {name: value for name, value in fields.items() if value}


def in_order(entries: Mapping[str, str]) -> dict[str, str]:
    """Return a mapping by its keys; protobuf's have no order that stays."""
    return {key: entries[key] for key in sorted(entries)}


def cpus(nano_cpus: int) -> str:
    """Return cores as Kubernetes writes them: "2", "500m"; "" for none."""
    if not nano_cpus:
        return ""
    whole, rest = divmod(nano_cpus, 1_000_000_000)
    return f"{max(1, round(nano_cpus / 1_000_000))}m" if rest else str(whole)


def size(length_bytes: int) -> str:
    """Return bytes as Kubernetes writes them: "128Mi"; "" for none."""
    for unit, factor in _BINARY:
        if length_bytes and not length_bytes % factor:
            return f"{length_bytes // factor}{unit}"
    return str(length_bytes) if length_bytes else ""


def whole(number: float) -> float | int:
    """Return 3 for 3.0, so that it is printed so."""
    return int(number) if number == int(number) else number
