"""Decodes one manifest object of any kind, and lists the fields that a decoder accepts.

The field list is used by `kubectl explain`. It is found by decoding a minimal object with one
unknown field, for which the decoder reports the fields that it knows.
"""

import copy
import difflib
import json
from collections.abc import Iterable, Sequence
from typing import Any

from swarmpy.core.findings.catalogue.manifest import NO_EFFECT, POSSIBLE_TYPO
from swarmpy.errors import InvalidManifest
from swarmpy.kubernetes.decode.context import DecodeContext
from swarmpy.kubernetes.decode.kinds import (
    KINDS,
    NAME_LENGTHS,
    SKIPPED_KINDS,
    UNPREFIXED_KINDS,
    KindDecoder,
)
from swarmpy.kubernetes.decode.metadata import read_metadata
from swarmpy.kubernetes.decode.request import ApplyRequestBuilder, ManifestObject
from swarmpy.manifest.problems import Problems
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import SourcePosition, Value
from swarmpy.manifest.yaml_tree import read_yaml

LIST = "List"


def read_object(value: Value, context: DecodeContext, builder: ApplyRequestBuilder) -> None:
    """Add an object, or each item of a List, to `builder`."""
    item = Reader(value, "", context.problems)
    name, version = item.text("kind"), item.text("apiVersion")
    if name.endswith(LIST) and item.has("items"):
        for _, inner in item.items("items"):
            read_object(inner, context, builder)
        return
    found = _resolve_kind(item, name, version)
    if found is None:
        return
    name, kind = found
    metadata = read_metadata(
        item,
        context,
        allows_colons=kind.allows_colons,
        is_prefixed=name not in UNPREFIXED_KINDS,
        own_name_max=NAME_LENGTHS.get(name, 0),
    )
    parts = kind.read(item, metadata, context, builder)
    item.value("status")  # set by a cluster; ignored
    item.done()
    qualified = _qualified_kind(name, version)
    builder.objects.append(ManifestObject(qualified, metadata.name, item.place, tuple(parts)))


def _qualified_kind(name: str, version: str) -> str:
    """Return kubectl's name for a kind, such as "deployment.apps"."""
    group = version.rpartition("/")[0]
    return name.lower() + (f".{group}" if group else "")


def _resolve_kind(item: Reader, name: str, version: str) -> tuple[str, KindDecoder] | None:
    """Return the kind's name and decoder, or record an error or warning and return None."""
    if not _check_type_meta(item, name, version):
        return None
    group = version.rpartition("/")[0]
    if "." in group and not any(version in kind.versions for kind in KINDS.values()):
        _warn_skipped(
            item, name, SKIPPED_KINDS.get(name, f"the API group {group} is not supported")
        )
        return None
    if name in SKIPPED_KINDS:
        _warn_skipped(item, name, SKIPPED_KINDS[name])
        return None
    resolved = name if name in KINDS else _closest_kind(name)
    if resolved is None:
        known = ", ".join(sorted(KINDS))
        item.error("kind", f"found {name!r}", f"one of {known}")
        return None
    if resolved != name:
        item.problems.warn(
            item.position_of("kind"), "kind", f"{name!r} was read as {resolved}", POSSIBLE_TYPO
        )
    kind = KINDS[resolved]
    if version not in kind.versions:
        remedy = f"write {kind.versions[0]}"
        item.error(
            "apiVersion", f"{version!r} is not a valid version for {resolved}", remedy=remedy
        )
        return None
    return resolved, kind


def _check_type_meta(item: Reader, name: str, version: str) -> bool:
    if item.has("services"):
        remedy = "deploy it as a stack: swarmpy stack deploy -c FILE NAME"
        item.error("services", "belongs to a Compose file", "a Kubernetes object", remedy)
        return False
    if item.has("resources") and not name:
        remedy = SKIPPED_KINDS["Kustomization"]
        item.error("resources", "belongs to a kustomization", "a Kubernetes object", remedy)
        return False
    for key, text, example in (("kind", name, "Deployment"), ("apiVersion", version, "apps/v1")):
        if not text:
            item.error(key, "is missing", f"a value such as {example}", "add it")
    return bool(name and version)


def _closest_kind(name: str) -> str | None:
    """Return the kind that differs from `name` only by case, a plural or a typo."""
    by_lower = {kind.lower(): kind for kind in KINDS}
    matches = difflib.get_close_matches(name.lower(), by_lower, n=1, cutoff=0.85)
    return by_lower[matches[0]] if matches else None


def _warn_skipped(item: Reader, name: str, reason: str) -> None:
    item.problems.warn(item.position_of("kind"), "kind", f"{name} is skipped: {reason}", NO_EFFECT)


PROBE_KEY = "?"
COMPOSE_KEYS = {"services"}
"""Keys that are only read to detect a Compose file."""
_POD = {"spec": {"containers": [{"name": "a", "image": "b"}]}}
_PODS = {"spec": {"template": _POD}}
MINIMAL_OBJECTS: dict[str, dict[str, Any]] = {
    "Pod": _POD,
    **dict.fromkeys(("Deployment", "ReplicaSet", "ReplicationController", "Job"), _PODS),
    **dict.fromkeys(("DaemonSet", "StatefulSet"), _PODS),
    "CronJob": {"spec": {"schedule": "@daily", "jobTemplate": _PODS}},
}
"""Kind -> the minimal object with which its decoder reaches all other fields."""


class _FieldCollector(Problems):
    """Captures the known fields at the position of the probe key."""

    def __init__(self) -> None:
        super().__init__()
        self.known: list[str] | None = None

    def unknown_key(self, place: SourcePosition, path: str, key: str, known: Iterable[str]) -> None:
        if key == PROBE_KEY:
            self.known = sorted(set(known) - COMPOSE_KEYS)


def known_fields(kind: str, path: Sequence[str]) -> list[str]:
    """Return the fields below a path, or the top-level fields. A scalar field has none.

    Raises:
        InvalidManifest: the path does not exist.
    """
    found = _probe_fields(kind, []) or []
    steps: list[tuple[str, bool]] = []
    for number, name in enumerate(path):
        if name not in found:
            before = ".".join([kind, *path[:number]])
            raise InvalidManifest(f"{before} has no field {name!r}", remedy=", ".join(found))
        found = []
        for is_list in (False, True):
            next_steps = [*steps, (name, is_list)]
            inner = _probe_fields(kind, next_steps)
            if inner is not None:
                steps, found = next_steps, inner
                break
    return found


def _probe_fields(kind: str, steps: Sequence[tuple[str, bool]]) -> list[str] | None:
    """Return the known fields at a path of (field name, whether it is a list) steps."""
    obj: dict[str, Any] = {"apiVersion": KINDS[kind].versions[0], "kind": kind}
    obj |= {"metadata": {"name": "x"}, **copy.deepcopy(MINIMAL_OBJECTS.get(kind, {}))}
    value: Any = obj
    for name, is_list in steps:
        value = value.setdefault(name, [{}] if is_list else {})
        if isinstance(value, list) is not is_list:
            return None
        value = value[0] if is_list else value
    value[PROBE_KEY] = 1
    problems = _FieldCollector()
    read_object(read_yaml(json.dumps(obj), kind), DecodeContext(problems), ApplyRequestBuilder())
    return problems.known
