"""The discovery endpoints: API groups, versions and resources, which clients request first.

Source: https://kubernetes.io/docs/concepts/overview/kubernetes-api/
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from typing import Any

from swarmpy.kubernetes.apiserver import metrics
from swarmpy.kubernetes.apiserver.request import NAMESPACES, versions_of
from swarmpy.kubernetes.apiserver.reviews import REVIEWS
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS

READ_VERBS, WRITE_VERBS = (
    ("get", "list", "watch"),
    ("create", "delete", "deletecollection", "patch", "update"),
)
CORE = "v1"
SCALE = {"scale": ("get", "patch", "update")}
SUBRESOURCES: Mapping[str, Mapping[str, Sequence[str]]] = {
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
SUBRESOURCE_KINDS = {
    "eviction": {"group": "policy", "version": "v1", "kind": "Eviction"},
    "scale": {"group": "autoscaling", "version": "v1", "kind": "Scale"},
}
"""Subresources whose kind differs from that of their parent."""
KUBERNETES_MINOR_VERSION = "33"
"""The Kubernetes minor version that this API reports. Clients reject much older servers."""


def group_versions() -> list[str]:
    """Return all group versions, current ones before deprecated ones."""
    current = [kind.api_version for kind in KINDS]
    old = [version for kind in KINDS for version in versions_of(kind)]
    others = [review.version for review in REVIEWS]
    return list(dict.fromkeys([*current, *old, *others, metrics.VERSION]))


def discovery_document(path: str) -> dict[str, Any] | None:
    """Return the discovery document for a path, or None if it is not a discovery path."""
    document: dict[str, Any]
    match path.strip("/").split("/"):
        case ["api"]:
            document = {"kind": "APIVersions", "apiVersion": "v1", "versions": [CORE]}
        case ["apis"]:
            document = {"kind": "APIGroupList", "apiVersion": "v1", "groups": list(_groups())}
        case ["apis", name] if group := next(
            (candidate for candidate in _groups() if candidate["name"] == name), None
        ):
            document = {"kind": "APIGroup", "apiVersion": "v1", **group}
        case ["api" | "apis", *parts] if (version := "/".join(parts)) in group_versions():
            document = {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version}
            document["resources"] = list(_resources(version))
        case ["version"]:
            document = {
                "major": "1",
                "minor": KUBERNETES_MINOR_VERSION,
                "gitVersion": f"v1.{KUBERNETES_MINOR_VERSION}.0+swarmpy",
            }
        case ["openapi", "v3", *parts]:
            document = _openapi_document("/".join(parts))
        case ["healthz" | "livez" | "readyz"]:
            document = {"status": "ok"}
        case _:
            return None
    return document


def _groups() -> Iterator[dict[str, Any]]:
    by_group: dict[str, list[dict[str, str]]] = {}
    for version in group_versions():
        group, _, number = version.rpartition("/")
        if group:
            by_group.setdefault(group, []).append({"groupVersion": version, "version": number})
    for group, entries in by_group.items():
        yield {"name": group, "versions": entries, "preferredVersion": entries[0]}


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
        is_current = version == kind.api_version
        verbs = READ_VERBS if kind.name == "Event" else (*READ_VERBS, *WRITE_VERBS)
        yield {
            **_resource(kind.plural, kind.name, has_namespace=kind.has_namespace, verbs=verbs),
            "singularName": kind.name.lower(),
            # Only in the current version: kubectl warns about ambiguous short names.
            **({"shortNames": kind.short_names} if is_current and kind.short_names else {}),
            **({"categories": ["all"]} if is_current and kind.in_all else {}),
        }
        for subresource, allowed in SUBRESOURCES.get(kind.plural, {}).items():
            name = f"{kind.plural}/{subresource}"
            entry = _resource(name, kind.name, has_namespace=kind.has_namespace, verbs=allowed)
            yield {**entry, **SUBRESOURCE_KINDS.get(subresource, {})}


def _resource(name: str, kind: str, *, has_namespace: bool, verbs: Sequence[str]) -> dict[str, Any]:
    return {
        "name": name,
        "singularName": "",
        "namespaced": has_namespace,
        "kind": kind,
        "verbs": verbs,
    }


def _openapi_document(path: str) -> dict[str, Any]:
    """Return the OpenAPI document for a path such as "apis/apps/v1", or the index for "".

    The documents only declare the dryRun and fieldValidation parameters. With these, kubectl leaves
    validation to the server and allows server-side dry runs.
    """
    version = path.partition("/")[2]
    if not version:
        roots = [
            f"api/{group_version}" if group_version == CORE else f"apis/{group_version}"
            for group_version in group_versions()
        ]
        return {"paths": {root: {"serverRelativeURL": f"/openapi/v3/{root}"} for root in roots}}
    paths: dict[str, Any] = {}
    for kind in KINDS:
        if version in versions_of(kind):
            prefix = f"/{path}" + (f"/{NAMESPACES}/{{namespace}}" if kind.has_namespace else "")
            paths[f"{prefix}/{kind.plural}"] = {"post": _operation(kind, version)}
            paths[f"{prefix}/{kind.plural}/{{name}}"] = {"patch": _operation(kind, version)}
    info = {"title": "SwarmPy", "version": version}
    return {"openapi": "3.0.0", "info": info, "paths": paths, "components": {"schemas": {}}}


def _operation(kind: ResourceType, version: str) -> dict[str, Any]:
    group, _, number = version.rpartition("/")
    return {
        "parameters": [
            {"name": name, "in": "query", "schema": {"type": "string"}}
            for name in ("dryRun", "fieldValidation")
        ],
        "responses": {},
        "x-kubernetes-group-version-kind": {"group": group, "version": number, "kind": kind.name},
    }
