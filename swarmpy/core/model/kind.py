"""Which of Kubernetes' kinds a service is."""

from __future__ import annotations

from swarmpy.core.model.service import (
    BARE,
    GLOBAL,
    GLOBAL_JOB,
    REPLICATED,
    REPLICATED_JOB,
    STATEFUL,
    mode_of,
)
from swarmpy.pb.objects_pb2 import Service

DEPLOYMENT = "Deployment"
JOB = "Job"
API_VERSION = {
    DEPLOYMENT: "apps/v1",
    "ReplicaSet": "apps/v1",
    "DaemonSet": "apps/v1",
    "StatefulSet": "apps/v1",
    JOB: "batch/v1",
    "ReplicationController": "v1",
    "Pod": "v1",
}
_OF_MODE = {
    REPLICATED: DEPLOYMENT,
    GLOBAL: "DaemonSet",
    STATEFUL: "StatefulSet",
    BARE: "Pod",
    REPLICATED_JOB: JOB,
    GLOBAL_JOB: JOB,
}


def kind_of(service: Service) -> str:
    """Return the kind that a manifest gave it, else the one that its mode is nearest to."""
    kind = service.spec.kind
    return kind if kind in API_VERSION else _OF_MODE[mode_of(service)]
