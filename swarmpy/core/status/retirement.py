"""Describes a service whose removal waits for its stack's deployment."""

from __future__ import annotations

from swarmpy.core.status.problem import Problem
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Service

WAITS = "it is no longer in the stack's file, and is removed once a deployment succeeds"


def removal_problems(service: Service) -> list[Problem]:
    """Return a problem if the removal will not happen without an operator."""
    if not (obstacle := service.retirement.obstacle):
        return []
    remedy = (
        "correct the cause and deploy again; to remove it now, deploy with --remove-now, or: "
        f"swarmpy service rm {service.spec.name}"
    )
    return [Problem(SEVERITY_WARNING, "RemovalWaiting", obstacle, remedy)]
