"""Derives events about a task's containers from the status that its agent reports."""

from collections.abc import Iterator

from swarmpy.core.model.events import RecordEvent, describe_failing_check, task_event
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, ContainerStatus


def pod_events(task: Task, status: TaskStatus) -> Iterator[RecordEvent]:
    """Yield an event for each engine warning, change of health, restart or kill in `status`."""
    for warning in status.warnings:
        if warning not in task.status.warnings:
            yield task_event(task, "EngineWarning", warning, warning=True)
    yield from _health_events(task, status)
    offline = status.offline_restarts
    restarts = offline.count - task.status.offline_restarts.count
    if restarts > 0 and offline.is_on_trial:
        yield task_event(task, "TaskResumed", f"{offline.reason}; its container has started again")
    elif restarts > 0:
        times = "once" if restarts == 1 else f"{restarts} times"
        message = f"restarted {times} while its node had no leader: {offline.reason}"
        yield task_event(task, "TaskRestartedOffline", message, warning=True)
    before = {container.name: container for container in task.status.containers}
    for current in status.containers:
        previous = before.get(current.name, ContainerStatus())
        if current.restarts > previous.restarts:
            message = (
                f"container {current.name} restarted (restart {current.restarts}): "
                f"{current.message}"
            )
            yield task_event(task, "ContainerRestarted", message, warning=True)
        elif current.killed_because and not previous.killed_because:
            message = f"container {current.name} was killed: {current.killed_because}"
            yield task_event(task, "ContainerUnhealthy", message, warning=True)


def _health_events(task: Task, status: TaskStatus) -> Iterator[RecordEvent]:
    if not any(check.since_ms for check in task.status.failing_checks):
        if any(check.since_ms for check in status.failing_checks):
            yield task_event(task, "TaskUnhealthy", describe_failing_check(status), warning=True)
    elif status.state == TASK_STATE_RUNNING and not (status.failing_checks or status.unready):
        yield task_event(task, "TaskHealthy", "the health check has passed")
