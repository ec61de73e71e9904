"""Turns CustomResourceDefinitions into resource types."""

import json
from collections.abc import Iterator
from functools import lru_cache

from swarmpy.errors import InvalidInput
from swarmpy.kubernetes import jsonpath
from swarmpy.kubernetes.encode.cluster import ClusterView, Object
from swarmpy.kubernetes.encode.columns import AGE, NAME
from swarmpy.kubernetes.encode.kind import Column, CustomVersion, ResourceType, ScalePaths, no_views
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.encode.metadata import format_age
from swarmpy.kubernetes.machinery.errors import Cause, invalid
from swarmpy.kubernetes.machinery.schema import custom_resources, get_path
from swarmpy.kubernetes.webhooks.configuration import conversion_errors

DEFINITION_GROUP, DEFINITION = "apiextensions.k8s.io", "CustomResourceDefinition"


def custom_kinds(swarm: ClusterView) -> list[ResourceType]:
    """Return the types of the stored definitions that serve at least one version."""
    rows = swarm.stored(DEFINITION_GROUP, DEFINITION)
    return [kind for key in sorted(rows) if (kind := kind_of_definition(rows[key].json))]


@lru_cache(maxsize=256)
def kind_of_definition(definition: bytes) -> ResourceType | None:
    """Return the type of a stored definition, or None if it is invalid or serves no version."""
    obj = json.loads(definition)
    return None if definition_errors(obj) else custom_kind(obj)


def definition_errors(definition: Object) -> list[Cause]:
    """Return what is wrong with a defaulted definition."""
    spec = definition.get("spec", {})
    group, names = spec.get("group", ""), spec.get("names", {})
    versions, name = spec.get("versions") or [], definition["metadata"]["name"]
    is_built_in = "." not in group or any(kind.group == group for kind in KINDS)
    storage = [version.get("name") for version in versions if version.get("storage")]
    checks = (
        (not is_built_in, "spec.group", group, "must be a domain of your own with a dot in it"),
        (names.get("kind"), "spec.names.kind", "", "is required"),
        (names.get("plural"), "spec.names.plural", "", "is required"),
        (
            name == f"{names.get('plural')}.{group}",
            "metadata.name",
            name,
            'must be spec.names.plural+"."+spec.group',
        ),
        (
            spec.get("scope") in {"Cluster", "Namespaced"},
            "spec.scope",
            spec.get("scope"),
            "must be Cluster or Namespaced",
        ),
        (
            len(storage) == 1,
            "spec.versions",
            storage,
            "must have exactly one version marked as storage version",
        ),
        (
            all(version.get("name") for version in versions),
            "spec.versions",
            "",
            "each needs a name",
        ),
    )
    causes = [invalid(path, value, detail) for holds, path, value, detail in checks if not holds]
    causes += conversion_errors(definition)
    try:
        if not causes:
            custom_resources(definition)
    except InvalidInput as error:
        causes.append(invalid("spec.versions", "schema", error.message))
    return causes


def definition_warnings(definition: Object) -> Iterator[str]:
    """Yield a warning for each part of a valid definition that has no effect."""
    name, versions = definition["metadata"]["name"], definition["spec"]["versions"]
    if '"x-kubernetes-validations":' in json.dumps(versions):
        yield f"{name}: x-kubernetes-validations has no effect: CEL rules are not evaluated"
    if any(get_path(one, "subresources.scale") and not scale_paths(one) for one in versions):
        yield f"{name}: subresources.scale has no effect: its paths must be in .spec and .status"


def scale_paths(version: Object) -> ScalePaths | None:
    """Return the scale subresource of one version of a definition, if it has a usable one."""
    scale = get_path(version, "subresources.scale") or {}
    names = ("specReplicasPath", "statusReplicasPath", "labelSelectorPath")
    paths = ScalePaths(*(scale.get(name, "").removeprefix(".") for name in names))
    is_valid = paths.replicas.startswith("spec.") and paths.status_replicas.startswith("status.")
    return paths if is_valid else None


def custom_kind(definition: Object) -> ResourceType | None:
    """Return the type of a valid definition, or None if it serves no version."""
    spec, names = definition["spec"], definition["spec"]["names"]
    schemas = {one.api_version: one.schema for one in custom_resources(definition)}
    served = [version for version in spec["versions"] if version.get("served")]
    served.sort(key=lambda version: not version.get("storage"))
    if not served:
        return None
    versions = {}
    for version in served:
        api_version = f"{spec['group']}/{version['name']}"
        has_status = "status" in (version.get("subresources") or {})
        versions[api_version] = CustomVersion(
            schemas[api_version],
            has_status,
            scale_paths(version),
            tuple(one["jsonPath"].lstrip(".") for one in version.get("selectableFields", ())),
        )
    columns = [*map(_column, served[0].get("additionalPrinterColumns", ()))] or [AGE]
    return ResourceType(
        names["kind"],
        names["plural"],
        next(iter(versions)),
        no_views,
        (NAME, *columns),
        tuple(names.get("shortNames", ())),
        has_namespace=spec.get("scope") == "Namespaced",
        custom_versions=versions,
        has_conversion_webhook=get_path(spec, "conversion.strategy") == "Webhook",
        singular=names.get("singular", ""),
        categories=tuple(names.get("categories", ())),
    )


def _column(column: Object) -> Column:
    def cell(obj: Object, now_s: float) -> str:
        try:
            text = jsonpath.render(f"{{{column['jsonPath']}}}", obj)
            return format_age(text, now_s) if text and column["type"] == "date" else text
        except InvalidInput, ValueError:
            return "<invalid>"

    return Column(column["name"].upper(), cell, wide=bool(column.get("priority")))
