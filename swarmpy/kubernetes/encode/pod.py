"""How the containers of a task are, in Kubernetes' words.

A plain task is its one container, so its own state says it; a pod reports each of its own.
"""

from __future__ import annotations

from collections.abc import Iterator
from typing import Any

from swarmpy.core.model.events import why_ended
from swarmpy.core.model.pod import CRASHES_ALLOWED
from swarmpy.core.model.task import has_node, is_ended, is_ready, is_running
from swarmpy.kubernetes.encode.fields import given
from swarmpy.kubernetes.encode.metadata import timestamp
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import (
    CONTAINER_STATE_ENDED,
    CONTAINER_STATE_RUNNING,
    TASK_STATE_REJECTED,
    TASK_STATE_STARTING,
    ContainerStatus,
)

CREATING = "ContainerCreating"


def container_statuses(task: Task, *, init: bool = False) -> list[dict[str, Any]]:
    """Return one status for each container, or for each init container; none without a node."""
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
    """Return the word for why a container could not be made."""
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
