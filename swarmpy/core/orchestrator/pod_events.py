"""Derives events about a pod's containers from the status that its agent reports."""

from __future__ import annotations

from collections.abc import Iterator

from swarmpy.core.model.events import Tell, of_task
from swarmpy.pb.objects_pb2 import Task, TaskStatus
from swarmpy.pb.types_pb2 import ContainerStatus


def pod_events(task: Task, status: TaskStatus) -> Iterator[Tell]:
    """Yield an event for each in-place restart or container kill that is new in `status`."""
    before = {one.name: one for one in task.status.containers}
    for now in status.containers:
        known = before.get(now.name, ContainerStatus())
        if now.restarts > known.restarts:
            message = f"container {now.name} restarted (restart {now.restarts}): {now.message}"
            yield of_task(task, "ContainerRestarted", message, warning=True)
        elif now.killed_because and not known.killed_because:
            message = f"container {now.name} was killed: {now.killed_because}"
            yield of_task(task, "ContainerUnhealthy", message, warning=True)
