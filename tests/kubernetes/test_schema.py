"""Encoded objects pass the required-field checks of the official Kubernetes client."""

from __future__ import annotations

import pytest
from kubernetes.client import models

from swarmpy.kubernetes.encode.cluster import Swarm
from swarmpy.kubernetes.encode.kind import Kind
from swarmpy.kubernetes.encode.kinds import KINDS
from tests.cli.kubectl.sample import sample_picture

WITHOUT_CONTENT = "Secret"
"""Its values are null, so that a client cannot write them back as empty strings."""
MODELS = {"Event": "CoreV1Event", "HorizontalPodAutoscaler": "V2HorizontalPodAutoscaler"}


@pytest.mark.parametrize("kind", KINDS, ids=[kind.plural for kind in KINDS])
def test_every_object_has_its_required_fields(kind: Kind) -> None:
    model = getattr(models, MODELS.get(kind.name, f"V1{kind.name}"))
    for one in kind.objects(Swarm(sample_picture())):
        if kind.name == WITHOUT_CONTENT:
            one["data"] = {}
        model.from_dict(one)
