"""How a task is, as a PodStatus."""

from __future__ import annotations

from typing import Any

from swarmpy.core.model.task import has_node, is_ended, is_ready, readiness_since_ms, since_ms
from swarmpy.kubernetes.encode.fields import given
from swarmpy.kubernetes.encode.metadata import timestamp
from swarmpy.kubernetes.encode.pod import container_statuses
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_REJECTED, TASK_STATE_STARTING


def pod_status(task: Task, host_address: str) -> dict[str, Any]:
    return {
        "phase": phase(task),
        "conditions": _conditions(task),
        **given(
            message=task.pending_reason or task.status.error,
            hostIP=host_address,
            podIP=pod_address(task),
            startTime=timestamp(task.created_at_ms) if has_node(task) else None,
            initContainerStatuses=container_statuses(task, init=True),
            containerStatuses=container_statuses(task),
        ),
    }


def last_heard(status: dict[str, Any]) -> dict[str, Any]:
    """Return the status of a pod on a node that is down: how it is now, nobody knows.

    Source: Kubernetes, Pod lifecycle, phase Unknown; its node controller's reason NodeLost.
    """
    ready = {"Ready", "ContainersReady"}
    return {
        **status,
        "phase": "Unknown",
        "reason": "NodeLost",
        "conditions": [
            {**one, "status": "Unknown"} if one["type"] in ready else one
            for one in status["conditions"]
        ],
        "containerStatuses": [
            {**one, "ready": False} for one in status.get("containerStatuses", ())
        ],
    }


def phase(task: Task) -> str:
    """Return Kubernetes' word for a task's state. What could not be made is still to come there."""
    if task.status.state == TASK_STATE_COMPLETE:
        return "Succeeded"
    if is_ended(task) and task.status.state != TASK_STATE_REJECTED:
        return "Failed"
    return (
        "Running" if TASK_STATE_REJECTED != task.status.state >= TASK_STATE_STARTING else "Pending"
    )


def pod_address(task: Task) -> str:
    """Return the address of its first network."""
    return task.addresses[0].address.partition("/")[0] if task.addresses else ""


def _conditions(task: Task) -> list[dict[str, Any]]:
    if not has_node(task):
        reason = given(reason=task.pending_reason and "Unschedulable", message=task.pending_reason)
        return [{"type": "PodScheduled", "status": "False", **reason}]
    ready = "True" if is_ready(task) else "False"
    changed = timestamp(readiness_since_ms(task) if ready == "True" else since_ms(task))
    return [
        {
            "type": "PodScheduled",
            "status": "True",
            "lastTransitionTime": timestamp(task.created_at_ms),
        },
        {"type": "ContainersReady", "status": ready, "lastTransitionTime": changed},
        {"type": "Ready", "status": ready, "lastTransitionTime": changed},
    ]
