"""Encoded objects pass the required-field checks of the official Kubernetes client."""

import pytest
from kubernetes.client import models

from swarmpy.kubernetes.encode.cluster import ClusterView
from swarmpy.kubernetes.encode.kind import ResourceType
from swarmpy.kubernetes.encode.kinds import KINDS
from tests.cli.kubectl.sample import sample_cache

MODELS = {"Event": "CoreV1Event", "HorizontalPodAutoscaler": "V2HorizontalPodAutoscaler"}


@pytest.mark.parametrize("kind", KINDS, ids=[kind.plural for kind in KINDS])
def test_every_object_has_its_required_fields(kind: ResourceType) -> None:
    model = getattr(models, MODELS.get(kind.name, f"V1{kind.name}"))
    for obj in kind.objects(ClusterView(sample_cache())):
        model.from_dict(obj)
