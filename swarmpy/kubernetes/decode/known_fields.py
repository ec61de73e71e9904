"""Which fields an object may have: its own reader says so when it meets one that nobody knows."""

from __future__ import annotations

import copy
import json
from collections.abc import Iterable, Sequence
from typing import Any

from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.asked import Asked
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.kinds import KINDS
from swarmpy.kubernetes.decode.objects import read_object
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.tree import Place
from swarmpy.manifest.yaml_tree import read_yaml

UNKNOWN = "?"
OTHERS = {"services"}
"""Looked for, to tell a Compose file from a manifest."""
_POD = {"spec": {"containers": [{"name": "a", "image": "b"}]}}
_PODS = {"spec": {"template": _POD}}
LEAST: dict[str, dict[str, Any]] = {
    "Pod": _POD,
    **dict.fromkeys(("Deployment", "ReplicaSet", "ReplicationController", "Job"), _PODS),
    **dict.fromkeys(("DaemonSet", "StatefulSet"), _PODS),
    "CronJob": {"spec": {"schedule": "@daily", "jobTemplate": _PODS}},
}
"""Kind -> what an object must have for its reader to come to the rest."""


class _Listening(Problems):
    """Hears which fields there are where the unknown one stands."""

    def __init__(self) -> None:
        super().__init__()
        self.heard: list[str] | None = None

    def unknown_key(self, place: Place, path: str, key: str, known: Iterable[str]) -> None:
        if key == UNKNOWN:
            self.heard = sorted(set(known) - OTHERS)


def known_fields(kind: str, path: Sequence[str]) -> list[str]:
    """Return the fields below a path, or of the object itself; none where there is a plain value.

    Raises:
        InvalidManifest: there is no such field.
    """
    found = _heard(kind, []) or []
    way: list[tuple[str, bool]] = []
    for number, name in enumerate(path):
        if name not in found:
            before = ".".join([kind, *path[:number]])
            raise InvalidManifest(f"{before} has no field {name!r}", remedy=", ".join(found))
        found = []
        for is_list in (False, True):
            further = [*way, (name, is_list)]
            inner = _heard(kind, further)
            if inner is not None:
                way, found = further, inner
                break
    return found


def _heard(kind: str, way: Sequence[tuple[str, bool]]) -> list[str] | None:
    """Return what is known at the end of a way of fields, each with whether it holds a list."""
    one: dict[str, Any] = {"apiVersion": KINDS[kind].versions[0], "kind": kind}
    one |= {"metadata": {"name": "x"}, **copy.deepcopy(LEAST.get(kind, {}))}
    value: Any = one
    for name, is_list in way:
        value = value.setdefault(name, [{}] if is_list else {})
        if isinstance(value, list) is not is_list:
            return None
        value = value[0] if is_list else value
    value[UNKNOWN] = 1
    problems = _Listening()
    read_object(read_yaml(json.dumps(one), kind), Context(problems), Asked())
    return problems.heard
