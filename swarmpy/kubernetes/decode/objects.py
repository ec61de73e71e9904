"""Decodes one manifest object of any kind, and lists the fields that a decoder accepts.

The field list is used by `kubectl explain`. It is found by decoding a minimal object with one
unknown field, for which the decoder reports the fields that it knows.
"""

from __future__ import annotations

import copy
import difflib
import json
from collections.abc import Iterable, Sequence
from typing import Any

from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.kinds import KINDS, LEFT_OUT, Kind
from swarmpy.kubernetes.decode.metadata import read_metadata
from swarmpy.kubernetes.decode.request import Asked, AskedObject
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Place, Value
from swarmpy.manifest.yaml_tree import read_yaml

LIST = "List"


def read_object(value: Value, context: Context, asked: Asked) -> None:
    """Add an object, or each item of a List, to `builder`."""
    item = Reader(value, "", context.problems)
    name, version = item.text("kind"), item.text("apiVersion")
    if name.endswith(LIST) and item.has("items"):
        for _, inner in item.items("items"):
            read_object(inner, context, asked)
        return
    found = _kind(item, name, version)
    if found is None:
        return
    name, kind = found
    metadata = read_metadata(item, context, has_colons=kind.has_colons)
    parts = kind.read(item, metadata, context, asked)
    item.value("status")  # set by a cluster; ignored
    item.done()
    shown = _shown(name, version)
    asked.objects.append(AskedObject(shown, metadata.name, item.place, tuple(parts)))


def _shown(name: str, version: str) -> str:
    """Return kubectl's name for a kind, such as "deployment.apps"."""
    group = version.rpartition("/")[0]
    return name.lower() + (f".{group}" if group else "")


def _kind(item: Reader, name: str, version: str) -> tuple[str, Kind] | None:
    """Return the kind's name and decoder, or record an error or warning and return None."""
    if not _says_what(item, name, version):
        return None
    group = version.rpartition("/")[0]
    if "." in group and not any(version in kind.versions for kind in KINDS.values()):
        _leave_out(item, name, LEFT_OUT.get(name, f"the API group {group} is not supported"))
        return None
    if name in LEFT_OUT:
        _leave_out(item, name, LEFT_OUT[name])
        return None
    meant = name if name in KINDS else _near(name)
    if meant is None:
        known = ", ".join(sorted(KINDS))
        item.fault("kind", f"found {name!r}", f"one of {known}")
        return None
    if meant != name:
        item.problems.warn(item.place_of("kind"), "kind", f"{name!r} was read as {meant}")
    kind = KINDS[meant]
    if version not in kind.versions:
        remedy = f"write {kind.versions[0]}"
        item.fault("apiVersion", f"{version!r} is not a valid version for {meant}", remedy=remedy)
        return None
    return meant, kind


def _says_what(item: Reader, name: str, version: str) -> bool:
    if item.has("services"):
        remedy = "deploy it as a stack: swarmpy stack deploy -c FILE NAME"
        item.fault("services", "belongs to a Compose file", "a Kubernetes object", remedy)
        return False
    if item.has("resources") and not name:
        remedy = LEFT_OUT["Kustomization"]
        item.fault("resources", "belongs to a kustomization", "a Kubernetes object", remedy)
        return False
    for key, text, example in (("kind", name, "Deployment"), ("apiVersion", version, "apps/v1")):
        if not text:
            item.fault(key, "is missing", f"a value such as {example}", "add it")
    return bool(name and version)


def _near(name: str) -> str | None:
    """Return the kind that differs from `name` only by case, a plural or a typo."""
    by_lower = {kind.lower(): kind for kind in KINDS}
    near = difflib.get_close_matches(name.lower(), by_lower, n=1, cutoff=0.85)
    return by_lower[near[0]] if near else None


def _leave_out(item: Reader, name: str, why: str) -> None:
    item.problems.warn(item.place_of("kind"), "kind", f"{name} is skipped: {why}")


UNKNOWN = "?"
OTHERS = {"services"}
"""Keys that are only read to detect a Compose file."""
_POD = {"spec": {"containers": [{"name": "a", "image": "b"}]}}
_PODS = {"spec": {"template": _POD}}
LEAST: dict[str, dict[str, Any]] = {
    "Pod": _POD,
    **dict.fromkeys(("Deployment", "ReplicaSet", "ReplicationController", "Job"), _PODS),
    **dict.fromkeys(("DaemonSet", "StatefulSet"), _PODS),
    "CronJob": {"spec": {"schedule": "@daily", "jobTemplate": _PODS}},
}
"""Kind -> the minimal object with which its decoder reaches all other fields."""


class _Listening(Problems):
    """Captures the known fields at the position of the probe key."""

    def __init__(self) -> None:
        super().__init__()
        self.heard: list[str] | None = None

    def unknown_key(self, place: Place, path: str, key: str, known: Iterable[str]) -> None:
        if key == UNKNOWN:
            self.heard = sorted(set(known) - OTHERS)


def known_fields(kind: str, path: Sequence[str]) -> list[str]:
    """Return the fields below a path, or the top-level fields. A scalar field has none.

    Raises:
        InvalidManifest: the path does not exist.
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
    """Return the known fields at a path of (field name, whether it is a list) steps."""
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
