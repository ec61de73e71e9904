"""Encodes the container statuses of a pod, with the kubelet's reasons.

A task that runs as a pod reports the status of each container. A plain task is replaced when its
container exits, so its restart count and last state come from the task that it replaces.
"""

import re
from operator import attrgetter
from typing import Any

from swarmpy.core.container.messages import OUT_OF_MEMORY
from swarmpy.core.container.pod_container import CRASH_LOOP_BACK_OFF, is_backing_off
from swarmpy.core.findings.causes import cause_in, cause_of, coded
from swarmpy.core.model.events import termination_reason
from swarmpy.core.model.pod import (
    all_containers,
    follows_kubernetes_rules,
    needs_sandbox,
    start_order,
)
from swarmpy.core.model.task import (
    awaits_delayed_restart,
    has_node,
    has_run_before,
    is_ready,
    is_running,
    is_terminated,
    restart_count,
)
from swarmpy.kubernetes.encode.metadata import omit_empty, timestamp
from swarmpy.pb.causes_pb2 import (
    CAUSE_CONFIG,
    CAUSE_IMAGE_NAME,
    CAUSE_IMAGE_PULL,
    CAUSE_NEVER_PULL,
    CAUSE_OUT_OF_MEMORY,
    CAUSE_SUB_PATH,
)
from swarmpy.pb.objects_pb2 import PreviousAttempt, Task, TaskStatus
from swarmpy.pb.specs_pb2 import ContainerSpec
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_ENDED,
    CONTAINER_STATE_RUNNING,
    TASK_STATE_REJECTED,
    TASK_STATE_STARTING,
    ContainerStatus,
)

CREATING = "ContainerCreating"
PULL_FAILED = "ErrImagePull"
PULL_BACK_OFF = "ImagePullBackOff"
_CONFIG_ERRORS = {CAUSE_CONFIG, CAUSE_SUB_PATH}
_IMAGE_ERRORS = {
    CAUSE_IMAGE_PULL: PULL_FAILED,
    CAUSE_NEVER_PULL: "ErrImageNeverPull",
    CAUSE_IMAGE_NAME: "InvalidImageName",
}
"""How the errors begin that are caused by a container's configuration."""
_DOCKER_ID = re.compile("[0-9a-f]{64}")
_SIDECAR_POSITION = attrgetter("sidecar_position")


def container_statuses(task: Task, *, init: bool = False) -> list[dict[str, Any]]:
    """Return the status of each main container, or of each init container and sidecar.

    An unscheduled task has none.
    """
    if not has_node(task):
        return []
    if _has_init_containers(task):
        specs = [spec for spec in start_order(task.spec) if _is_init(task, spec) == init]
    else:
        specs = [] if init else task.spec.containers[:]
    if not specs:
        return []
    encode = _pod_container if needs_sandbox(task.spec) else _plain_container
    image_ids = {entry.name: entry.image_id for entry in task.status.containers}
    return [
        {
            "name": spec.name,
            "image": spec.image,
            "imageID": task.status.image_digests.get(spec.image) or image_ids.get(spec.name, ""),
            **encode(task, spec),
        }
        for spec in specs
    ]


def is_initialized(task: Task) -> bool:
    """Return whether all init containers have completed and all sidecars have started."""
    if not _has_init_containers(task):
        return True
    statuses = {entry.name: entry for entry in task.status.containers}
    if any(statuses[one.name].run_id for one in _mains(task) if one.name in statuses):
        return True
    return all(
        spec.name in statuses
        and (
            statuses[spec.name].started
            if spec.sidecar_position
            else _has_completed(statuses[spec.name])
        )
        for spec in all_containers(task.spec)
        if _is_init(task, spec)
    )


def _has_init_containers(task: Task) -> bool:
    """Sidecars count too. Most pods have neither, and are encoded much faster for it."""
    spec = task.spec
    return bool(spec.init_containers) or any(map(_SIDECAR_POSITION, spec.containers[:]))


def _is_init(task: Task, spec: ContainerSpec) -> bool:
    return bool(spec.sidecar_position) or any(
        other.name == spec.name for other in task.spec.init_containers
    )


def _mains(task: Task) -> list[ContainerSpec]:
    return [spec for spec in task.spec.containers if not spec.sidecar_position]


def _plain_container(task: Task, spec: ContainerSpec) -> dict[str, Any]:
    status, previous = task.status, task.previous
    has_started = TASK_STATE_REJECTED != status.state >= TASK_STATE_STARTING
    last_state = None
    if has_run_before(task):
        last_state = _terminated(
            previous.exit_code, _error(previous), previous.started_at_ms, previous.ended_at_ms
        )
    if not has_started:
        if awaits_delayed_restart(task):
            message = f"back-off restarting failed container {spec.name}"
            state = _waiting(CRASH_LOOP_BACK_OFF, message)
        else:
            state = _not_created(task, spec, CREATING, status.message)
    elif is_terminated(task):
        state = _terminated(status.exit_code, _error(status), status.started_at_ms, status.since_ms)
        state["terminated"] |= omit_empty(message=termination_reason(task))
    else:
        state = _running(status.started_at_ms or status.since_ms)
    return {
        **omit_empty(containerID=_with_scheme(status.container_id), lastState=last_state),
        "ready": is_ready(task),
        "started": is_running(task),
        "restartCount": restart_count(task),
        "state": state,
    }


def _pod_container(task: Task, spec: ContainerSpec) -> dict[str, Any]:
    found = (entry for entry in task.status.containers if entry.name == spec.name)
    container = next(found, ContainerStatus())
    last_state = None
    if is_backing_off(container) and not is_terminated(task):
        state, last_state = _waiting(CRASH_LOOP_BACK_OFF, container.message), _last_exit(container)
    elif container.state == CONTAINER_STATE_ENDED:
        state = _last_exit(container)
        if not (follows_kubernetes_rules(task.spec) and _has_completed(container)):
            state["terminated"] = omit_empty(message=container.message) | state["terminated"]
    else:
        last_state = _last_exit(container) if container.exited else None
        if container.state == CONTAINER_STATE_RUNNING:
            state = _running(container.started_at_ms)
        elif container.exited and not is_terminated(task):
            state = _waiting(CRASH_LOOP_BACK_OFF, container.message)
        else:
            reason = CREATING if is_initialized(task) else "PodInitializing"
            state = _not_created(task, spec, reason, container.message or task.status.message)
    return {
        **omit_empty(containerID=_with_scheme(container.container_id), lastState=last_state),
        "ready": container.ready or (container.init and _has_completed(container)),
        "started": container.started,
        "restartCount": container.restarts,
        "state": state,
    }


def _with_scheme(container_id: str) -> str:
    """The id itself shows the runtime, because not every caller may read the node."""
    scheme = "docker" if _DOCKER_ID.fullmatch(container_id) else "process"
    return container_id and f"{scheme}://{container_id}"


def _not_created(task: Task, spec: ContainerSpec, reason: str, message: str) -> dict[str, Any]:
    """Return the state of a container that has never run. A rejected task is retried with a
    back-off, by replacing it.
    """
    is_rejected = task.status.state == TASK_STATE_REJECTED
    was_rejected = task.previous.state == TASK_STATE_REJECTED
    if is_rejected or (is_terminated(task) and cause_of(task.status) in _CONFIG_ERRORS):
        error, cause = task.status.error, cause_of(task.status)
    elif was_rejected and not task.status.containers:
        error, cause = task.previous.error, cause_of(task.previous)
    else:
        return _waiting(reason, message)
    other = "CreateContainerConfigError" if cause in _CONFIG_ERRORS else "CreateContainerError"
    failure = _IMAGE_ERRORS.get(cause, other)
    if cause in _IMAGE_ERRORS and not _is_about(error, task, spec):
        return _waiting(reason, message)
    return _waiting(PULL_BACK_OFF if failure == PULL_FAILED and was_rejected else failure, error)


def _is_about(error: str, task: Task, spec: ContainerSpec) -> bool:
    """Return whether a pull error names this container's image first, or that of no container."""
    images = {one.image for one in all_containers(task.spec)}
    return next((word for word in error.split() if word in images), spec.image) == spec.image


def _has_completed(container: ContainerStatus) -> bool:
    has_failed = container.exit_code or container.killed_because
    return container.state == CONTAINER_STATE_ENDED and not has_failed


def _waiting(reason: str, message: str) -> dict[str, Any]:
    return {"waiting": omit_empty(reason=reason, message=message)}


def _running(started_at_ms: int) -> dict[str, Any]:
    return {"running": omit_empty(startedAt=timestamp(started_at_ms))}


def _last_exit(container: ContainerStatus) -> dict[str, Any]:
    state = _terminated(
        container.exit_code,
        OUT_OF_MEMORY if container.oom_killed else container.killed_because,
        container.last_started_at_ms or container.started_at_ms,
        container.finished_at_ms,
    )
    state["terminated"] |= omit_empty(
        reason=container.start_failed and "StartError", message=container.termination_message
    )
    return state


def _error(row: TaskStatus | PreviousAttempt) -> str:
    return coded(cause_of(row), row.error)


def _terminated(code: int, error: str, started_at_ms: int, finished_at_ms: int) -> dict[str, Any]:
    reason = "Error" if code or error else "Completed"
    return {
        "terminated": {
            "exitCode": code,
            "reason": "OOMKilled" if cause_in(error) == CAUSE_OUT_OF_MEMORY else reason,
            **omit_empty(startedAt=timestamp(started_at_ms), finishedAt=timestamp(finished_at_ms)),
        }
    }
