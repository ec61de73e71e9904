"""Tells people, once, that tasks of a service have begun to wait for a node, and why."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator

from swarmpy.core.model.actions import Action, SetPendingReason
from swarmpy.core.model.events import Tell, of_task
from swarmpy.pb.objects_pb2 import Task


def begin_to_wait(
    actions: Iterable[Action],
    get: Callable[[str], Task],
    tasks_of: Callable[[str], Iterable[Task]],
) -> Iterator[Tell]:
    """Yield an event for each service of which no task waited before these actions.

    `get` returns a task by its id, `tasks_of` those of a service's.
    """
    seen: set[str] = set()
    for action in actions:
        if not isinstance(action, SetPendingReason):
            continue
        task = get(action.task_id)
        if task.service_id in seen:
            continue
        seen.add(task.service_id)
        if not any(one.pending_reason for one in tasks_of(task.service_id)):
            yield of_task(task, "NoNode", action.reason, warning=True)
