"""Columns that the tables of several kinds share.

Source: Kubernetes, pkg/printers/internalversion/printers.go, and what kubectl prints.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from swarmpy.kubernetes.encode.age import since
from swarmpy.kubernetes.encode.cluster import Object
from swarmpy.kubernetes.encode.kind import Column

NOTHING = "<none>"


def text(one: Object, *path: str, default: str = "") -> str:
    """Return what is under a path of fields, as text; `default` when there is nothing."""
    found: Any = one
    for field in path:
        found = found.get(field) if isinstance(found, Mapping) else None
    return default if found is None else str(found)


def selector(labels: Mapping[str, str]) -> str:
    """Return labels as they are typed after -l."""
    return ",".join(f"{key}={labels[key]}" for key in sorted(labels)) or NOTHING


def _containers(one: Object) -> list[Object]:
    """Return the containers of the pods that it makes, or that it is."""
    spec = one["spec"].get("jobTemplate", one)["spec"]
    found: list[Object] = spec.get("template", {"spec": spec})["spec"]["containers"]
    return found


def _selector(one: Object) -> str:
    return selector(one["spec"].get("selector", {}).get("matchLabels", {}))


NAME = Column("NAME", lambda one, _: one["metadata"]["name"])
AGE = Column("AGE", lambda one, now_s: since(one["metadata"]["creationTimestamp"], now_s))
CONTAINERS = (
    Column("CONTAINERS", lambda one, _: ",".join(c["name"] for c in _containers(one)), wide=True),
    Column("IMAGES", lambda one, _: ",".join(c["image"] for c in _containers(one)), wide=True),
)
SELECTOR = Column("SELECTOR", lambda one, _: _selector(one), wide=True)


def status(header: str, field: str, *, wide: bool = False) -> Column:
    """Return the column of a number in the status; one that is not there is 0."""
    return Column(header, lambda one, _: text(one, "status", field, default="0"), wide)


def spec(header: str, field: str, *, default: str = "", wide: bool = False) -> Column:
    """Return the column of a field of the spec."""
    return Column(header, lambda one, _: text(one, "spec", field, default=default), wide)
