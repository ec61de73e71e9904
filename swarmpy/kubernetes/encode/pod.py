"""Encodes tasks as Pods: those that run or may still run, and the finished tasks of jobs.

A pod's name ends with the last characters of its task ID, so its replacement has a different name,
as in Kubernetes. Tasks of stateful services and standalone pods keep their names.

The container status of a single-container task is derived from the task's state. A task that runs
as a pod reports the status of each container.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from swarmpy.core.model.events import termination_reason
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import CRASH_LOOP_THRESHOLD
from swarmpy.core.model.service import DEPLOYMENT, JOB, is_job, kind_of
from swarmpy.core.model.task import (
    has_node,
    is_being_stopped,
    is_live,
    is_ready,
    is_running,
    is_terminated,
    occupies_slot,
    readiness_since_ms,
    since_ms,
)
from swarmpy.kubernetes.encode.cluster import ClusterView, Object, owner_of_pod
from swarmpy.kubernetes.encode.metadata import metadata, omit_empty, timestamp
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
    statuses = (
        list(_pod_container_statuses(task, init=init))
        if task.status.containers
        else [_single_container_status(task)]
    )
    for status in statuses:
        status["imageID"] = task.status.image_digests.get(status["image"], "")
    return statuses


def _single_container_status(task: Task) -> dict[str, Any]:
    container = task.spec.containers[0]
    return _status(
        name=container.name,
        image=container.image,
        container_id=task.status.container_id,
        ready=is_ready(task),
        started=is_running(task),
        restarts=0,
        state=_single_container_state(task),
    )


def _single_container_state(task: Task) -> dict[str, Any]:
    status = task.status
    if status.state == TASK_STATE_REJECTED:
        return {
            "waiting": {"reason": creation_failure_reason(status.error), "message": status.error}
        }
    if is_terminated(task):
        reason = "Completed" if not status.exit_code and not status.error else "Error"
        return {
            "terminated": {
                "exitCode": status.exit_code,
                **omit_empty(
                    reason=reason,
                    message=termination_reason(task),
                    startedAt=timestamp(status.started_at_ms),
                    finishedAt=timestamp(status.since_ms),
                ),
            }
        }
    if status.state >= TASK_STATE_STARTING:
        return {"running": omit_empty(startedAt=timestamp(status.started_at_ms or status.since_ms))}
    return {"waiting": omit_empty(reason=CREATING, message=status.message)}


def creation_failure_reason(error: str) -> str:
    """Return the waiting reason for a container that could not be created."""
    if not error.startswith("no image"):
        return "CreateContainerError"
    return "InvalidImageName" if "invalid reference" in error else "ErrImagePull"


def _pod_container_statuses(task: Task, *, init: bool) -> Iterator[dict[str, Any]]:
    specs = task.spec.init_containers if init else task.spec.containers
    images = {spec.name: spec.image for spec in specs}
    for container in task.status.containers:
        if container.init == init:
            yield _status(
                name=container.name,
                image=images.get(container.name, ""),
                container_id=container.container_id,
                ready=container.ready or (container.init and _has_completed(container)),
                started=container.started,
                restarts=container.restarts,
                state=_container_state(task, container),
                last=_terminated_state(container)
                if container.exited and container.state != CONTAINER_STATE_ENDED
                else None,
            )


def _has_completed(container: ContainerStatus) -> bool:
    return (
        container.state == CONTAINER_STATE_ENDED
        and not container.exit_code
        and not container.killed_because
    )


def _container_state(task: Task, container: ContainerStatus) -> dict[str, Any]:
    if container.state == CONTAINER_STATE_RUNNING:
        return {"running": omit_empty(startedAt=timestamp(container.started_at_ms))}
    if container.back_off_until_ms and container.failures >= CRASH_LOOP_THRESHOLD:
        return {"waiting": omit_empty(reason="CrashLoopBackOff", message=container.message)}
    if container.state == CONTAINER_STATE_ENDED:
        return _terminated_state(container)
    if task.status.state == TASK_STATE_REJECTED:
        return {
            "waiting": omit_empty(
                reason=creation_failure_reason(task.status.error), message=container.message
            )
        }
    waits_for_init = not container.init and any(
        other.init and not _has_completed(other) for other in task.status.containers
    )
    reason = "PodInitializing" if waits_for_init else CREATING
    return {"waiting": omit_empty(reason=reason, message=container.message)}


def _terminated_state(container: ContainerStatus) -> dict[str, Any]:
    reason = "Error" if container.exit_code or container.killed_because else "Completed"
    return {
        "terminated": {
            "exitCode": container.exit_code,
            **omit_empty(
                reason=reason,
                message=container.message,
                startedAt=timestamp(container.started_at_ms),
            ),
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
        **omit_empty(containerID=container_id, lastState=last),
        "ready": ready,
        "started": started,
        "restartCount": restarts,
        "state": state,
    }


def pod_status(task: Task, host_address: str) -> dict[str, Any]:
    return {
        "phase": phase(task),
        "conditions": _conditions(task),
        **omit_empty(
            message=task.pending_reason or task.status.error,
            hostIP=host_address,
            podIP=pod_address(task),
            startTime=timestamp(task.created_at_ms) if has_node(task) else None,
            initContainerStatuses=container_statuses(task, init=True),
            containerStatuses=container_statuses(task),
        ),
    }


def node_lost_status(status: dict[str, Any]) -> dict[str, Any]:
    """Return the status of a pod whose node is down, so that its current state is unknown.

    Source: Kubernetes, Pod lifecycle, phase Unknown; the node controller's reason NodeLost.
    """
    ready = {"Ready", "ContainersReady"}
    return {
        **status,
        "phase": "Unknown",
        "reason": "NodeLost",
        "conditions": [
            {**entry, "status": "Unknown"} if entry["type"] in ready else entry
            for entry in status["conditions"]
        ],
        "containerStatuses": [
            {**entry, "ready": False} for entry in status.get("containerStatuses", ())
        ],
    }


def phase(task: Task) -> str:
    """Return the pod phase of a task. As in Kubernetes, a pod that failed to be created
    is Pending.
    """
    if task.status.state == TASK_STATE_COMPLETE:
        return "Succeeded"
    if is_terminated(task) and task.status.state != TASK_STATE_REJECTED:
        return "Failed"
    return (
        "Running" if TASK_STATE_REJECTED != task.status.state >= TASK_STATE_STARTING else "Pending"
    )


def pod_address(task: Task) -> str:
    """Return the task's address on its first network."""
    return task.addresses[0].address.partition("/")[0] if task.addresses else ""


def _conditions(task: Task) -> list[dict[str, Any]]:
    if not has_node(task):
        reason = omit_empty(
            reason=task.pending_reason and "Unschedulable", message=task.pending_reason
        )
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


ID_SUFFIX_LENGTH = 5


def pods(swarm: ClusterView) -> Iterator[Object]:
    for task in swarm.rows("tasks"):
        service = swarm.service(task.service_id)
        if service is not None and is_listed(service, task):
            yield pod(swarm, service, task)


def is_listed(service: Service, task: Task) -> bool:
    """Return whether Kubernetes would still list the pod. Replaced and scaled-down pods
    are hidden.
    """
    if task.desired_state == TASK_STATE_REMOVE:
        return is_live(task)
    return is_live(task) or occupies_slot(task) or is_job(service)


def pod(swarm: ClusterView, service: Service, task: Task) -> Object:
    pod_template = swarm.template(task)
    labels = dict(pod_template.labels)
    kind = kind_of(service)
    if kind == DEPLOYMENT:
        labels["pod-template-hash"] = pod_template.hash
    elif kind == JOB:
        labels["job-name"] = swarm.name(service.spec.name, service.stack_id)
    node = swarm.node(task.node_id)
    meta = metadata(
        task,
        pod_name(swarm, service, task),
        namespace=swarm.namespace(service.stack_id),
        labels=labels,
        owner=owner_of_pod(swarm, service, pod_template),
    )
    if is_being_stopped(task):
        meta["deletionTimestamp"] = timestamp(task.updated_at_ms)
    spec = pod_template.spec
    if task.node_id:
        spec = {**spec, "nodeName": swarm.node_name(task.node_id)}
    status = pod_status(task, node.status.address if node is not None else "")
    if is_down(node) and has_node(task) and is_live(task):
        status = node_lost_status(status)
    return {
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": meta,
        "spec": spec,
        "status": status,
    }


def pod_name(swarm: ClusterView, service: Service, task: Task) -> str:
    if task.name:
        return swarm.name(task.name, service.stack_id)
    name = swarm.name(service.spec.name, service.stack_id)
    if kind_of(service) == DEPLOYMENT:
        name = f"{name}-{swarm.template(task).hash}"
    return f"{name}-{task.id[-ID_SUFFIX_LENGTH:]}"
