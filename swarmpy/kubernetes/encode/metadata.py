"""What every object begins with: its name, its labels, since when it is there."""

from __future__ import annotations

from collections.abc import Mapping
from datetime import UTC, datetime
from functools import lru_cache
from typing import Any

from swarmpy.kubernetes.encode.fields import in_order


def metadata(
    row: Any,
    name: str,
    *,
    namespace: str = "",
    labels: Mapping[str, str] | None = None,
    annotations: Mapping[str, str] | None = None,
    owner: Mapping[str, Any] | None = None,
) -> dict[str, Any]:
    """Return the metadata of the object that stands for a stored row. `owner` is the object that
    made it.
    """
    found: dict[str, Any] = {"name": name}
    if namespace:
        found["namespace"] = namespace
    found["uid"] = row.id
    found["resourceVersion"] = str(row.version)
    found["creationTimestamp"] = timestamp(row.created_at_ms)
    if labels:
        found["labels"] = in_order(labels)
    if annotations:
        found["annotations"] = in_order(annotations)
    if owner:
        found["ownerReferences"] = [{**owner, "controller": True}]
    return found


def owner_reference(api_version: str, kind: str, name: str, uid: str) -> dict[str, Any]:
    """Return how an object names the one that made it."""
    return {"apiVersion": api_version, "kind": kind, "name": name, "uid": uid}


def timestamp(at_ms: int) -> str | None:
    """Return a moment as Kubernetes writes it, to the second; None for never."""
    return _moment(at_ms // 1000) if at_ms else None


@lru_cache(maxsize=4096)
def _moment(at_s: int) -> str:
    return f"{datetime.fromtimestamp(at_s, UTC):%Y-%m-%dT%H:%M:%SZ}"


@lru_cache(maxsize=4096)
def seconds(moment: str) -> float:
    """Return seconds since the Unix epoch of what `timestamp` wrote."""
    return datetime.fromisoformat(moment).timestamp()
