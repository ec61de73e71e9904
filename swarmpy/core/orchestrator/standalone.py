"""Orchestrator for bare services: creates their single task and never replaces it.

The task is not replaced when it terminates or is evicted. On a down node it may still be running,
so it is left alone. A new version of the service gets a new task, from a rolling update (update/)
or, if the previous task no longer occupies the slot, from this module.

Source: Kubernetes, Pod lifecycle: a Pod that no controller owns.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, CreateTask, Decision, SetDesiredState, take
from swarmpy.core.model.service import is_of_this_version
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import has_node, is_live, keeps_slot
from swarmpy.core.orchestrator.eviction import must_leave, next_leave_ms
from swarmpy.core.orchestrator.reaper import remove
from swarmpy.core.orchestrator.stop_first import waiting
from swarmpy.core.orchestrator.task_factory import may_make_tasks, new_task
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, TASK_STATE_SHUTDOWN

SLOT = 1


def reconcile(
    service: Service,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    may_start: bool = True,
) -> Decision:
    """Return the actions for a bare service. `nodes` must include the nodes of its tasks."""
    rows = list(tasks)
    if service.removing:
        return take(remove(rows))
    if not any(is_of_this_version(service, task) or keeps_slot(task) for task in rows):
        make = may_start and may_make_tasks(service)
        task = waiting(new_task(service, slot=SLOT), rows)
        return take([(CreateTask(task),)] if make else ())
    held = [slot for slot in slots_of(rows) if slot.holders]
    return take(_leave(rows, nodes, now_ms), look_again_ms=next_leave_ms(held, nodes, now_ms))


def _leave(
    tasks: Iterable[Task], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    for task in tasks:
        if not (is_live(task) and keeps_slot(task) and has_node(task)):
            continue
        node = nodes.get(task.node_id)
        if node is not None and node.status.state == NODE_STATE_DOWN:
            continue
        why = must_leave(task.spec, node, now_ms)
        if why:
            said = f"stopped without a replacement: its node {why}"
            yield (
                SetDesiredState(task.id, TASK_STATE_SHUTDOWN),
                events.of_task(task, "TaskStopped", said, warning=True),
            )
