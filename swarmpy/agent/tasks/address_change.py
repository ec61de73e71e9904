"""Fails the tasks whose ports are bound to an address that the node no longer advertises."""

import structlog

from swarmpy.agent.tasks.checkpoint import TaskCheckpoints
from swarmpy.pb.types_pb2 import (
    PUBLISH_MODE_HOST,
    TASK_STATE_FAILED,
    TASK_STATE_PREPARING,
    TASK_STATE_RUNNING,
)

log = structlog.get_logger()


def fail_tasks_on_old_address(checkpoints: TaskCheckpoints, now_ms: int) -> None:
    """Record these tasks as failed, before the agent loads them.

    Other nodes reach a task through a port on the advertised address, and the bindings of a
    container cannot be changed. The agent stops a failed task's containers gracefully, and the
    managers replace it.

    Raises:
        OSError: the disk fails; calling again is safe.
    """
    for task in checkpoints.load():
        is_bound = any(port.mode != PUBLISH_MODE_HOST for port in task.ports)
        if is_bound and TASK_STATE_PREPARING <= task.status.state <= TASK_STATE_RUNNING:
            task.status.state, task.status.since_ms = TASK_STATE_FAILED, now_ms
            task.status.error = "its ports are bound to the node's previous address"
            checkpoints.write(task)
            log.warning("task_bound_to_old_address", task=task.id, service=task.service_name)
