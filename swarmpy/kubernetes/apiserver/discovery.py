"""The discovery endpoints: API groups, versions and resources, which clients request first.

Source: https://kubernetes.io/docs/concepts/overview/kubernetes-api/
"""

from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from typing import Any

from swarmpy.kubernetes.apiserver import metrics
from swarmpy.kubernetes.apiserver.reviews import REVIEWS
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.machinery.openapi import (
    openapi_v2_json,
    openapi_v2_protobuf,
    openapi_v3,
    openapi_v3_index,
)
from swarmpy.kubernetes.machinery.schema import Resource
from swarmpy.kubernetes.update.prepare import has_writable_status
from swarmpy.kubernetes.update.resource import schema_for, versions_of

READ_VERBS, WRITE_VERBS = (
    ("get", "list", "watch"),
    ("create", "delete", "deletecollection", "patch", "update"),
)
READ_ONLY = frozenset({"controllerrevisions"})
CORE = "v1"
SCALE = {"scale": ("get", "patch", "update")}
PROXY = {"proxy": ("create", "delete", "get", "patch", "update")}
SUBRESOURCES: Mapping[str, Mapping[str, Sequence[str]]] = {
    "pods": {
        "attach": ("create", "get"),
        "eviction": ("create",),
        "exec": ("create", "get"),
        "log": ("get",),
        "portforward": ("create", "get"),
        **PROXY,
    },
    "services": PROXY,
    "deployments": SCALE,
    "replicasets": SCALE,
    "replicationcontrollers": SCALE,
    "serviceaccounts": {"token": ("create",)},
    "statefulsets": SCALE,
}
"""Resource -> subresource -> supported verbs."""
SUBRESOURCE_KINDS = {
    "eviction": {"group": "policy", "version": "v1", "kind": "Eviction"},
    "scale": {"group": "autoscaling", "version": "v1", "kind": "Scale"},
    "token": {"group": "authentication.k8s.io", "version": "v1", "kind": "TokenRequest"},
}
"""Subresources whose kind differs from that of their parent."""
KUBERNETES_MINOR_VERSION = "37"
"""The Kubernetes minor version that this API reports. Clients reject much older servers."""


def group_versions(kinds: Sequence[ResourceType] = KINDS) -> list[str]:
    """Return all group versions, current ones before deprecated ones."""
    current = [kind.api_version for kind in kinds]
    old = [version for kind in kinds for version in versions_of(kind)]
    others = [review.version for review in REVIEWS]
    return list(dict.fromkeys([*current, *old, *others, metrics.VERSION]))


def lists_custom_kinds(path: str) -> bool:
    """Return whether the response for a path depends on the CustomResourceDefinitions."""
    match path.strip("/").split("/"):
        case ["apis"] | ["openapi", "v2" | "v3"]:
            return True
        case ["apis", group, *_] | ["openapi", "v3", "apis", group, *_]:
            return group not in _BUILT_IN_GROUPS
        case _:
            return False


def discovery_document(path: str, kinds: Sequence[ResourceType] = KINDS) -> dict[str, Any] | None:
    """Return the discovery document for a path, or None if it is not a discovery path."""
    document: dict[str, Any] | None
    match path.strip("/").split("/"):
        case ["api"]:
            document = {"kind": "APIVersions", "apiVersion": "v1", "versions": [CORE]}
        case ["apis"]:
            document = {"kind": "APIGroupList", "apiVersion": "v1", "groups": list(_groups(kinds))}
        case ["apis", name] if group := next(
            (candidate for candidate in _groups(kinds) if candidate["name"] == name), None
        ):
            document = {"kind": "APIGroup", "apiVersion": "v1", **group}
        case ["api" | "apis", *parts] if (version := "/".join(parts)) in group_versions(kinds):
            document = {"kind": "APIResourceList", "apiVersion": "v1", "groupVersion": version}
            document["resources"] = list(_resources(version, kinds))
        case ["version"]:
            document = {
                "major": "1",
                "minor": KUBERNETES_MINOR_VERSION,
                "gitVersion": f"v1.{KUBERNETES_MINOR_VERSION}.0+swarmpy",
            }
        case ["openapi", "v3", *parts]:
            document = _openapi_v3("/".join(parts), _openapi_resources(kinds))
        case _:
            return None
    return document


def _groups(kinds: Sequence[ResourceType]) -> Iterator[dict[str, Any]]:
    by_group: dict[str, list[dict[str, str]]] = {}
    for version in group_versions(kinds):
        group, _, number = version.rpartition("/")
        if group:
            by_group.setdefault(group, []).append({"groupVersion": version, "version": number})
    for group, entries in by_group.items():
        yield {"name": group, "versions": entries, "preferredVersion": entries[0]}


def _resources(version: str, kinds: Sequence[ResourceType]) -> Iterator[dict[str, Any]]:
    for review in REVIEWS:
        if version == review.version:
            yield _resource(
                review.plural, review.kind, has_namespace=review.has_namespace, verbs=["create"]
            )
    if version == metrics.VERSION:
        yield _resource("nodes", "NodeMetrics", has_namespace=False, verbs=["get", "list"])
        yield _resource("pods", "PodMetrics", has_namespace=True, verbs=["get", "list"])
    for kind in kinds:
        if version not in versions_of(kind):
            continue
        is_current = version == kind.api_version
        categories = ("all",) if kind.in_all else kind.categories
        verbs: Sequence[str] = (
            READ_VERBS if kind.plural in READ_ONLY else (*READ_VERBS, *WRITE_VERBS)
        )
        yield {
            **_resource(kind.plural, kind.name, has_namespace=kind.has_namespace, verbs=verbs),
            "singularName": kind.singular or kind.name.lower(),
            # Only in the current version: kubectl warns about ambiguous short names.
            **({"shortNames": kind.short_names} if is_current and kind.short_names else {}),
            **({"categories": categories} if is_current and categories else {}),
        }
        if has_writable_status(kind, version):
            name, verbs = f"{kind.plural}/status", ("get", "patch", "update")
            yield _resource(name, kind.name, has_namespace=kind.has_namespace, verbs=verbs)
        subresources = SUBRESOURCES.get(kind.plural, {})
        if kind.custom_versions:
            subresources = SCALE if kind.custom_versions[version].scale else {}
        for subresource, allowed in subresources.items():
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


def openapi_v2(kinds: Sequence[ResourceType], *, is_binary: bool = True) -> bytes:
    """Return the document as protobuf, which kubectl and helm read, or as JSON, for Terraform."""
    return _openapi_v2(_openapi_resources(kinds), is_binary=is_binary)


def _openapi_resources(kinds: Sequence[ResourceType]) -> tuple[Resource, ...]:
    return tuple(
        Resource(version, kind.name, kind.plural, kind.has_namespace, schema_for(kind, version))
        for kind in kinds
        for version in versions_of(kind)
    )


@lru_cache(maxsize=2)
def _openapi_v2(resources: tuple[Resource, ...], *, is_binary: bool) -> bytes:
    return openapi_v2_protobuf(resources) if is_binary else openapi_v2_json(resources)


@lru_cache(maxsize=64)
def _openapi_v3(root: str, resources: tuple[Resource, ...]) -> dict[str, Any] | None:
    return openapi_v3(resources, root) if root else openapi_v3_index(resources)


_BUILT_IN_GROUPS = frozenset(version.partition("/")[0] for version in group_versions())
