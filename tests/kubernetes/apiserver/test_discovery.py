from __future__ import annotations

from typing import Any

import pytest

from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.discovery import answer, versions
from swarmpy.kubernetes.apiserver.request import place_of


def _of(version: str) -> list[dict[str, Any]]:
    found = answer(f"/api/{version}" if version == "v1" else f"/apis/{version}")
    assert found is not None
    resources: list[dict[str, Any]] = found["resources"]
    return resources


def test_each_group_prefers_its_current_version() -> None:
    groups = answer("/apis")
    assert groups is not None
    preferred = {one["name"]: one["preferredVersion"]["version"] for one in groups["groups"]}
    assert preferred["apps"] == "v1"
    assert preferred["autoscaling"] == "v2"
    assert preferred["extensions"] == "v1beta1"


def test_every_advertised_resource_has_a_valid_path() -> None:
    objects = [version for version in versions() if "k8s.io/v1" not in version or "rbac" in version]
    for version in objects:
        root = "/api/v1" if version == "v1" else f"/apis/{version}"
        for one in _of(version):
            plural, _, part = one["name"].partition("/")
            scope = "/namespaces/shop" if one["namespaced"] else ""
            place = place_of(f"{root}{scope}/{plural}/web" + (f"/{part}" if part else ""))
            assert (place.kind.plural, place.name, place.part) == (plural, "web", part)
            assert place.namespace == ("shop" if one["namespaced"] else None)


def test_short_names_are_unique() -> None:
    """kubectl warns about a short name that appears in two groups."""
    names = [
        name for version in versions() for one in _of(version) for name in one.get("shortNames", ())
    ]
    assert len(names) == len(set(names))


@pytest.mark.parametrize(
    "path",
    [
        "/",
        "/api/v2/pods",
        "/api/v1/nonsense",
        "/apis/apps/v1/pods",
        "/apis/apps",
        "/api/v1/namespaces/shop/pods/web/log/more",
    ],
)
def test_an_unknown_path_is_not_found(path: str) -> None:
    with pytest.raises(NotFound):
        place_of(path)


def test_a_namespace_is_an_object_and_a_scope() -> None:
    assert place_of("/api/v1/namespaces/shop").name == "shop"
    assert place_of("/api/v1/namespaces/shop/pods").namespace == "shop"


def test_the_schema_advertises_server_side_validation() -> None:
    index = answer("/openapi/v3")
    assert index is not None
    found = answer(index["paths"]["apis/apps/v1"]["serverRelativeURL"])
    assert found is not None
    operation = found["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"]["patch"]
    assert operation["x-kubernetes-group-version-kind"] == {
        "group": "apps",
        "version": "v1",
        "kind": "Deployment",
    }
    assert {one["name"] for one in operation["parameters"]} == {"dryRun", "fieldValidation"}
