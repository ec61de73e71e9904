"""The schema, the version and the encoded objects agree with the official Kubernetes client."""

import re

import kubernetes
import pytest
from kubernetes.client import models

from swarmpy.kubernetes.apiserver.discovery import KUBERNETES_MINOR_VERSION
from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from swarmpy.kubernetes.machinery.schema import find_resource
from tests.cli.kubectl.sample import sample_cache

MODELS = {"Event": "CoreV1Event", "HorizontalPodAutoscaler": "V2HorizontalPodAutoscaler"}
WITH_SCHEMA = [kind for kind in KINDS if not kind.name.startswith("ValidatingAdmissionPolicy")]
"""Admission policies are stored as they are written."""


@pytest.mark.parametrize("kind", KINDS, ids=[kind.plural for kind in KINDS])
def test_every_object_has_its_required_fields(kind: ResourceType) -> None:
    model = getattr(models, MODELS.get(kind.name, f"V1{kind.name}"))
    for obj in kind.objects(ClusterView(sample_cache())):
        model.from_dict(obj)


def test_the_reported_version_is_that_of_the_official_client():
    assert kubernetes.__version__.partition(".")[0] == KUBERNETES_MINOR_VERSION


def different_fields(model, schema, seen):
    """Yield the fields that only the client's model or only the schema has, at any depth."""
    if model in seen:
        return
    seen.add(model)
    while schema.items is not None:
        schema = schema.items
    yield from set(schema.properties).difference(model.attribute_map.values())
    for attribute, name in model.attribute_map.items():
        inner = re.search(r"\w*V\d\w+", model.openapi_types[attribute])
        if name not in schema.properties:
            yield f"{model.__name__}.{name}"
        elif inner:
            yield from different_fields(getattr(models, inner[0]), schema.properties[name], seen)


@pytest.mark.parametrize("kind", WITH_SCHEMA, ids=[kind.plural for kind in WITH_SCHEMA])
def test_the_schema_has_exactly_the_fields_of_the_official_client(kind: ResourceType) -> None:
    model = getattr(models, MODELS.get(kind.name, f"V1{kind.name}"))
    schema = find_resource(kind.api_version, kind.name).schema
    assert list(different_fields(model, schema, set())) == []
