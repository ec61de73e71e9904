"""Encodes tasks as Pods: those that run or may still run, and the finished tasks of jobs.

A pod's name ends with the last characters of its task ID, so its replacement has a different name,
as in Kubernetes. Tasks of stateful services and standalone pods keep their names.

The container status of a single-container task is derived from the task's state. A task that runs
as a pod reports the status of each container.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from swarmpy.core.model.events import why_ended
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import CRASHES_ALLOWED
from swarmpy.core.model.service import DEPLOYMENT, JOB, is_job, kind_of
from swarmpy.core.model.task import (
    has_node,
    is_being_stopped,
    is_ended,
    is_live,
    is_ready,
    is_running,
    keeps_slot,
    readiness_since_ms,
    since_ms,
)
from swarmpy.kubernetes.encode.cluster import Object, Swarm, owner_of_pod
from swarmpy.kubernetes.encode.metadata import given, metadata, timestamp
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_ENDED,
    CONTAINER_STATE_RUNNING,
    TASK_STATE_COMPLETE,
    TASK_STATE_REJECTED,
    TASK_STATE_REMOVE,
    TASK_STATE_STARTING,
    ContainerStatus,
)

CREATING = "ContainerCreating"


def container_statuses(task: Task, *, init: bool = False) -> list[dict[str, Any]]:
    """Return the status of each container or init container. An unscheduled task has none."""
    if not has_node(task) or (init and not task.spec.init_containers):
        return []
    found = list(_of_pod(task, init=init)) if task.status.containers else [_of_plain(task)]
    for one in found:
        one["imageID"] = task.status.image_digests.get(one["image"], "")
    return found


def _of_plain(task: Task) -> dict[str, Any]:
    container = task.spec.containers[0]
    return _status(
        name=container.name,
        image=container.image,
        container_id=task.status.container_id,
        ready=is_ready(task),
        started=is_running(task),
        restarts=0,
        state=_state_of_plain(task),
    )


def _state_of_plain(task: Task) -> dict[str, Any]:
    status = task.status
    if status.state == TASK_STATE_REJECTED:
        return {"waiting": {"reason": why_not_made(status.error), "message": status.error}}
    if is_ended(task):
        reason = "Completed" if not status.exit_code and not status.error else "Error"
        return {
            "terminated": {
                "exitCode": status.exit_code,
                **given(
                    reason=reason,
                    message=why_ended(task),
                    startedAt=timestamp(status.started_at_ms),
                    finishedAt=timestamp(status.since_ms),
                ),
            }
        }
    if status.state >= TASK_STATE_STARTING:
        return {"running": given(startedAt=timestamp(status.started_at_ms or status.since_ms))}
    return {"waiting": given(reason=CREATING, message=status.message)}


def why_not_made(error: str) -> str:
    """Return the waiting reason for a container that could not be created."""
    if not error.startswith("no image"):
        return "CreateContainerError"
    return "InvalidImageName" if "invalid reference" in error else "ErrImagePull"


def _of_pod(task: Task, *, init: bool) -> Iterator[dict[str, Any]]:
    specs = task.spec.init_containers if init else task.spec.containers
    images = {spec.name: spec.image for spec in specs}
    for one in task.status.containers:
        if one.init == init:
            yield _status(
                name=one.name,
                image=images.get(one.name, ""),
                container_id=one.container_id,
                ready=one.ready or (one.init and _has_completed(one)),
                started=one.started,
                restarts=one.restarts,
                state=_state_in_pod(task, one),
                last=_end(one) if one.exited and one.state != CONTAINER_STATE_ENDED else None,
            )


def _has_completed(one: ContainerStatus) -> bool:
    return one.state == CONTAINER_STATE_ENDED and not one.exit_code and not one.killed_because


def _state_in_pod(task: Task, one: ContainerStatus) -> dict[str, Any]:
    if one.state == CONTAINER_STATE_RUNNING:
        return {"running": given(startedAt=timestamp(one.started_at_ms))}
    if one.back_off_until_ms and one.failures >= CRASHES_ALLOWED:
        return {"waiting": given(reason="CrashLoopBackOff", message=one.message)}
    if one.state == CONTAINER_STATE_ENDED:
        return _end(one)
    if task.status.state == TASK_STATE_REJECTED:
        return {"waiting": given(reason=why_not_made(task.status.error), message=one.message)}
    waits_for_init = not one.init and any(
        other.init and not _has_completed(other) for other in task.status.containers
    )
    reason = "PodInitializing" if waits_for_init else CREATING
    return {"waiting": given(reason=reason, message=one.message)}


def _end(one: ContainerStatus) -> dict[str, Any]:
    reason = "Error" if one.exit_code or one.killed_because else "Completed"
    return {
        "terminated": {
            "exitCode": one.exit_code,
            **given(reason=reason, message=one.message, startedAt=timestamp(one.started_at_ms)),
        }
    }


def _status(  # noqa: PLR0913  one for each field
    *,
    name: str,
    image: str,
    container_id: str,
    ready: bool,
    started: bool,
    restarts: int,
    state: dict[str, Any],
    last: dict[str, Any] | None = None,
) -> dict[str, Any]:
    return {
        "name": name,
        "image": image,
        **given(containerID=container_id, lastState=last),
        "ready": ready,
        "started": started,
        "restartCount": restarts,
        "state": state,
    }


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
    """Return the status of a pod whose node is down, so that its current state is unknown.

    Source: Kubernetes, Pod lifecycle, phase Unknown; the node controller's reason NodeLost.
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
    """Return the pod phase of a task. As in Kubernetes, a pod that failed to be created
    is Pending.
    """
    if task.status.state == TASK_STATE_COMPLETE:
        return "Succeeded"
    if is_ended(task) and task.status.state != TASK_STATE_REJECTED:
        return "Failed"
    return (
        "Running" if TASK_STATE_REJECTED != task.status.state >= TASK_STATE_STARTING else "Pending"
    )


def pod_address(task: Task) -> str:
    """Return the task's address on its first network."""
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


ID_LETTERS = 5


def pods(swarm: Swarm) -> Iterator[Object]:
    for task in swarm.rows("tasks"):
        service = swarm.service(task.service_id)
        if service is not None and is_shown(service, task):
            yield pod(swarm, service, task)


def is_shown(service: Service, task: Task) -> bool:
    """Return whether Kubernetes would still list the pod. Replaced and scaled-down pods
    are hidden.
    """
    if task.desired_state == TASK_STATE_REMOVE:
        return is_live(task)
    return is_live(task) or keeps_slot(task) or is_job(service)


def pod(swarm: Swarm, service: Service, task: Task) -> Object:
    made_like = swarm.template(task)
    labels = dict(made_like.labels)
    kind = kind_of(service)
    if kind == DEPLOYMENT:
        labels["pod-template-hash"] = made_like.hash
    elif kind == JOB:
        labels["job-name"] = swarm.name(service.spec.name, service.stack_id)
    node = swarm.node(task.node_id)
    about = metadata(
        task,
        pod_name(swarm, service, task),
        namespace=swarm.namespace(service.stack_id),
        labels=labels,
        owner=owner_of_pod(swarm, service, made_like),
    )
    if is_being_stopped(task):
        about["deletionTimestamp"] = timestamp(task.updated_at_ms)
    spec = made_like.spec
    if task.node_id:
        spec = {**spec, "nodeName": swarm.node_name(task.node_id)}
    status = pod_status(task, node.status.address if node is not None else "")
    if is_down(node) and has_node(task) and is_live(task):
        status = last_heard(status)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": about,
        "spec": spec,
        "status": status,
    }


def pod_name(swarm: Swarm, service: Service, task: Task) -> str:
    if task.name:
        return swarm.name(task.name, service.stack_id)
    name = swarm.name(service.spec.name, service.stack_id)
    if kind_of(service) == DEPLOYMENT:
        name = f"{name}-{swarm.template(task).hash}"
    return f"{name}-{task.id[-ID_LETTERS:]}"
