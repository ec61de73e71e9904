"""Describes a service whose removal waits for its stack's deployment."""

from swarmpy.core.status.problem import Problem
from swarmpy.core.status.replicas import Replicas
from swarmpy.pb.monitoring_pb2 import SEVERITY_WARNING

WAITS = "it is no longer in the stack's file, and is removed once a deployment succeeds"


def removal_problems(replicas: Replicas) -> list[Problem]:
    """Return a problem if the removal will not happen without an operator."""
    service = replicas.service
    if not (obstacle := service.retirement.obstacle):
        return []
    remedy = (
        f"correct the cause and deploy again, or keep it with {replicas.rollback_command}; "
        "only if nothing needs it, deploy with --remove-now, or: "
        f"swarmpy service rm {service.spec.name}"
    )
    return [Problem(SEVERITY_WARNING, "RemovalWaiting", obstacle, remedy)]
