from typing import Any

import pytest

from swarmpy.errors import NotFound
from swarmpy.kubernetes.apiserver.discovery import discovery_document, group_versions
from swarmpy.kubernetes.apiserver.request import parse_resource_path


def _resources_of(version: str) -> list[dict[str, Any]]:
    document = discovery_document(f"/api/{version}" if version == "v1" else f"/apis/{version}")
    assert document is not None
    resources: list[dict[str, Any]] = document["resources"]
    return resources


def test_each_group_prefers_its_current_version() -> None:
    groups = discovery_document("/apis")
    assert groups is not None
    preferred = {entry["name"]: entry["preferredVersion"]["version"] for entry in groups["groups"]}
    assert preferred["apps"] == "v1"
    assert preferred["autoscaling"] == "v2"
    assert preferred["extensions"] == "v1beta1"


def test_every_advertised_resource_has_a_valid_path() -> None:
    objects = [
        version for version in group_versions() if "k8s.io/v1" not in version or "rbac" in version
    ]
    for version in objects:
        root = "/api/v1" if version == "v1" else f"/apis/{version}"
        for entry in _resources_of(version):
            plural, _, subresource = entry["name"].partition("/")
            scope = "/namespaces/shop" if entry["namespaced"] else ""
            resource = parse_resource_path(
                f"{root}{scope}/{plural}/web" + (f"/{subresource}" if subresource else "")
            )
            assert (resource.kind.plural, resource.name, resource.subresource) == (
                plural,
                "web",
                subresource,
            )
            assert resource.namespace == ("shop" if entry["namespaced"] else None)


def test_short_names_are_unique() -> None:
    """kubectl warns about a short name that appears in two groups."""
    names = [
        name
        for version in group_versions()
        for entry in _resources_of(version)
        for name in entry.get("shortNames", ())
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
        parse_resource_path(path)


def test_a_namespace_is_an_object_and_a_scope() -> None:
    assert parse_resource_path("/api/v1/namespaces/shop").name == "shop"
    assert parse_resource_path("/api/v1/namespaces/shop/pods").namespace == "shop"


def test_the_schema_advertises_server_side_validation() -> None:
    index = discovery_document("/openapi/v3")
    assert index is not None
    document = discovery_document(
        index["paths"]["apis/apps/v1"]["serverRelativeURL"].partition("?")[0]
    )
    assert document is not None
    operation = document["paths"]["/apis/apps/v1/namespaces/{namespace}/deployments/{name}"][
        "patch"
    ]
    assert operation["x-kubernetes-group-version-kind"] == {
        "group": "apps",
        "version": "v1",
        "kind": "Deployment",
    }
    assert {entry["name"] for entry in operation["parameters"]} == {
        "dryRun",
        "fieldManager",
        "fieldValidation",
        "force",
    }


def test_an_openapi_document_is_built_only_once() -> None:
    path = "/openapi/v3/apis/apps/v1"
    assert discovery_document(path) is discovery_document(path) is not None
