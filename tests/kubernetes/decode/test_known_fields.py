"""The decoders know every field of the official Kubernetes client's models.

Each field takes effect, causes a warning, or is rejected with a remedy.
"""

import re
from collections.abc import Iterator
from typing import Any

import pytest
from kubernetes.client import models

from swarmpy.kubernetes.decode.objects import known_fields

KINDS = (
    *("ConfigMap", "CronJob", "DaemonSet", "Deployment", "Ingress", "Job", "Namespace"),
    *("NetworkPolicy", "PersistentVolume", "PersistentVolumeClaim", "Pod", "PodDisruptionBudget"),
    *("PriorityClass", "ReplicaSet", "ReplicationController", "Role", "RoleBinding", "Secret"),
    *("Service", "ServiceAccount", "StatefulSet"),
)
REFUSED = {"csi", "ephemeralContainers", "flexVolume", "resource"}
"""Rejected with a specific remedy."""
NESTED = (
    *(".valueFrom.fileKeyRef", ".volumeDevices", ".volumes.gitRepo", ".volumes.image"),
    *("KeyRef.key", ".postStart.tcpSocket", ".preStop.tcpSocket"),
)
"""The first four are rejected with a specific remedy. The others are read only where they apply."""
NOT_CHECKED = {"externalName", "status", "subjects"}
"""Only read where they apply, or ignored entirely."""
DEPTH_MAX = 8
CONTAINER_TYPE = re.compile(r"(?:List|Dict)[\[(](?:str, )?(.*)[\])]")


def unknown(model: Any, kind: str, path: tuple[str, ...]) -> Iterator[str]:
    """Yield each field below a path that the kind's decoder does not know."""
    known = set(known_fields(kind, path))
    if not known:  # an ignored field or a scalar
        return
    for attribute, name in model.attribute_map.items():
        full_name = ".".join((kind, *path, name))
        if name in REFUSED | NOT_CHECKED or full_name.endswith(NESTED):
            continue
        if name not in known:
            yield full_name
            continue
        inner = model.openapi_types[attribute]
        if match := CONTAINER_TYPE.fullmatch(inner):
            inner = match[1]
        if inner.startswith("V") and len(path) < DEPTH_MAX:
            yield from unknown(getattr(models, inner), kind, (*path, name))


@pytest.mark.parametrize("kind", KINDS)
def test_every_field_of_its_kind_is_known(kind: str) -> None:
    assert list(unknown(getattr(models, f"V1{kind}"), kind, ())) == []
