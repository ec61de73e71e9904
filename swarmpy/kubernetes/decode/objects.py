"""Reads one object of a manifest, whatever its kind."""

from __future__ import annotations

import difflib

from swarmpy.kubernetes.decode.asked import Asked, AskedObject
from swarmpy.kubernetes.decode.context import Context
from swarmpy.kubernetes.decode.kinds import KINDS, LEFT_OUT, Kind
from swarmpy.kubernetes.decode.metadata import read_metadata
from swarmpy.manifest.reader import Reader
from swarmpy.manifest.tree import Value

LIST = "List"


def read_object(value: Value, context: Context, asked: Asked) -> None:
    """Add to `asked` what an object, or each of a list, asks for."""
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
    item.value("status")  # what a cluster once wrote
    item.done()
    shown = _shown(name, version)
    asked.objects.append(AskedObject(shown, metadata.name, item.place, tuple(parts)))


def _shown(name: str, version: str) -> str:
    """Return what kubectl calls a kind: "deployment.apps"."""
    group = version.rpartition("/")[0]
    return name.lower() + (f".{group}" if group else "")


def _kind(item: Reader, name: str, version: str) -> tuple[str, Kind] | None:
    """Return the kind that is meant; None when there is none, which is then recorded."""
    if not _says_what(item, name, version):
        return None
    group = version.rpartition("/")[0]
    if "." in group and not any(version in kind.versions for kind in KINDS.values()):
        _leave_out(item, name, LEFT_OUT.get(name, f"the swarm has no objects of {group}"))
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
        item.fault("apiVersion", f"{version!r} has no {meant}", remedy=remedy)
        return None
    return meant, kind


def _says_what(item: Reader, name: str, version: str) -> bool:
    if item.has("services"):
        remedy = "deploy it as a stack: swarmpy stack deploy -c FILE NAME"
        item.fault("services", "is of a Compose file", "an object of Kubernetes", remedy)
        return False
    if item.has("resources") and not name:
        remedy = LEFT_OUT["Kustomization"]
        item.fault("resources", "is of kustomize", "an object of Kubernetes", remedy)
        return False
    for key, text, example in (("kind", name, "Deployment"), ("apiVersion", version, "apps/v1")):
        if not text:
            item.fault(key, "is missing", f"the object's, such as {example}", "write it")
    return bool(name and version)


def _near(name: str) -> str | None:
    """Return the kind that differs by case, a plural or a slip of the pen."""
    by_lower = {kind.lower(): kind for kind in KINDS}
    near = difflib.get_close_matches(name.lower(), by_lower, n=1, cutoff=0.85)
    return by_lower[near[0]] if near else None


def _leave_out(item: Reader, name: str, why: str) -> None:
    item.problems.warn(item.place_of("kind"), "kind", f"{name} is left out: {why}")
