"""The discovery endpoints: API groups, versions and resources, which clients request first.

Source: https://kubernetes.io/docs/concepts/overview/kubernetes-api/
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from swarmpy.kubernetes.apiserver import metrics
from swarmpy.kubernetes.apiserver.request import NAMESPACES, versions_of
from swarmpy.kubernetes.apiserver.reviews import REVIEWS
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.kinds import KINDS

READ, WRITE = ("get", "list", "watch"), ("create", "delete", "deletecollection", "patch", "update")
CORE = "v1"
SCALE = {"scale": ("get", "patch", "update")}
PARTS: Mapping[str, Mapping[str, Sequence[str]]] = {
    "pods": {
        "attach": ("create", "get"),
        "eviction": ("create",),
        "exec": ("create", "get"),
        "log": ("get",),
        "portforward": ("create", "get"),
    },
    "deployments": SCALE,
    "replicasets": SCALE,
    "replicationcontrollers": SCALE,
    "statefulsets": SCALE,
}
"""Resource -> subresource -> supported verbs."""
OF_PARTS = {
    "eviction": {"group": "policy", "version": "v1", "kind": "Eviction"},
    "scale": {"group": "autoscaling", "version": "v1", "kind": "Scale"},
}
"""Subresources whose kind differs from that of their parent."""
KUBERNETES = "33"
"""The Kubernetes minor version that this API reports. Clients reject much older servers."""


def versions() -> list[str]:
    """Return all group versions, current ones before deprecated ones."""
    present = [kind.api_version for kind in KINDS]
    old = [version for kind in KINDS for version in versions_of(kind)]
    others = [review.version for review in REVIEWS]
    return list(dict.fromkeys([*present, *old, *others, metrics.VERSION]))


def answer(path: str) -> dict[str, Any] | None:
    """Return the discovery document for a path, or None if it is not a discovery path."""
    found: dict[str, Any]
    match path.strip("/").split("/"):
        case ["api"]:
            found = {"kind": "APIVersions", "apiVersion": "v1", "versions": [CORE]}
        case ["apis"]:
            found = {"kind": "APIGroupList", "apiVersion": "v1", "groups": list(_groups())}
        case ["apis", name] if group := next(
            (one for one in _groups() if one["name"] == name), None
        ):
            found = {"kind": "APIGroup", "apiVersion": "v1", **group}
        case ["api" | "apis", *parts] if (version := "/".join(parts)) in versions():
            found = {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version}
            found["resources"] = list(_resources(version))
        case ["version"]:
            found = {"major": "1", "minor": KUBERNETES, "gitVersion": f"v1.{KUBERNETES}.0+swarmpy"}
        case ["openapi", "v3", *parts]:
            found = _schema("/".join(parts))
        case ["healthz" | "livez" | "readyz"]:
            found = {"status": "ok"}
        case _:
            return None
    return found


def _groups() -> Iterator[dict[str, Any]]:
    by_group: dict[str, list[dict[str, str]]] = {}
    for version in versions():
        group, _, number = version.rpartition("/")
        if group:
            by_group.setdefault(group, []).append({"groupVersion": version, "version": number})
    for group, found in by_group.items():
        yield {"name": group, "versions": found, "preferredVersion": found[0]}


def _resources(version: str) -> Iterator[dict[str, Any]]:
    for review in REVIEWS:
        if version == review.version:
            yield _resource(review.plural, review.kind, has_namespace=False, verbs=["create"])
    if version == metrics.VERSION:
        yield _resource("nodes", "NodeMetrics", has_namespace=False, verbs=["get", "list"])
        yield _resource("pods", "PodMetrics", has_namespace=True, verbs=["get", "list"])
    for kind in KINDS:
        if version not in versions_of(kind):
            continue
        is_present = version == kind.api_version
        verbs = READ if kind.name == "Event" else (*READ, *WRITE)
        yield {
            **_resource(kind.plural, kind.name, has_namespace=kind.has_namespace, verbs=verbs),
            "singularName": kind.name.lower(),
            # Only in the current version: kubectl warns about ambiguous short names.
            **({"shortNames": kind.short} if is_present and kind.short else {}),
            **({"categories": ["all"]} if is_present and kind.in_all else {}),
        }
        for part, allowed in PARTS.get(kind.plural, {}).items():
            name = f"{kind.plural}/{part}"
            about = _resource(name, kind.name, has_namespace=kind.has_namespace, verbs=allowed)
            yield {**about, **OF_PARTS.get(part, {})}


def _resource(name: str, kind: str, *, has_namespace: bool, verbs: Sequence[str]) -> dict[str, Any]:
    return {
        "name": name,
        "singularName": "",
        "namespaced": has_namespace,
        "kind": kind,
        "verbs": verbs,
    }


def _schema(path: str) -> dict[str, Any]:
    """Return the OpenAPI document for a path such as "apis/apps/v1", or the index for "".

    The documents only declare the dryRun and fieldValidation parameters. With these, kubectl leaves
    validation to the server and allows server-side dry runs.
    """
    version = path.partition("/")[2]
    if not version:
        roots = [f"api/{one}" if one == CORE else f"apis/{one}" for one in versions()]
        return {"paths": {root: {"serverRelativeURL": f"/openapi/v3/{root}"} for root in roots}}
    paths: dict[str, Any] = {}
    for kind in KINDS:
        if version in versions_of(kind):
            at = f"/{path}" + (f"/{NAMESPACES}/{{namespace}}" if kind.has_namespace else "")
            paths[f"{at}/{kind.plural}"] = {"post": _operation(kind, version)}
            paths[f"{at}/{kind.plural}/{{name}}"] = {"patch": _operation(kind, version)}
    about = {"title": "SwarmPy", "version": version}
    return {"openapi": "3.0.0", "info": about, "paths": paths, "components": {"schemas": {}}}


def _operation(kind: Kind, version: str) -> dict[str, Any]:
    group, _, number = version.rpartition("/")
    return {
        "parameters": [
            {"name": name, "in": "query", "schema": {"type": "string"}}
            for name in ("dryRun", "fieldValidation")
        ],
        "responses": {},
        "x-kubernetes-group-version-kind": {"group": group, "version": number, "kind": kind.name},
    }
