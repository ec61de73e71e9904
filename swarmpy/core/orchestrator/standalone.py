"""Orchestrator for bare services: creates their single task and never replaces it.

The task is not replaced when it terminates or is evicted. On a down node it may still be running,
so it is left alone. A new version of the service gets a new task, from a rolling update (update/)
or, if the previous task no longer occupies the slot, from this module.

The pods of a workload that was deleted without them are treated the same way.

Source: Kubernetes, Pod lifecycle: a Pod that no controller owns.
"""

from collections.abc import Iterable, Iterator, Mapping

from swarmpy.core.model import events
from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    Decision,
    RemoveService,
    SetDesiredState,
    batch_steps,
    removal_steps,
)
from swarmpy.core.model.service import is_current_version, is_job
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.orchestrator.eviction import eviction_reason, next_taint_eviction_ms
from swarmpy.core.orchestrator.stop_first import hold_for_predecessors, start_steps
from swarmpy.core.orchestrator.task_factory import can_create_tasks, new_task
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, TASK_STATE_REMOVE, TASK_STATE_SHUTDOWN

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
    all_tasks = list(tasks)
    if service.removing:
        return batch_steps(removal_steps(all_tasks))
    if not any(is_current_version(service, task) or occupies_slot(task) for task in all_tasks):
        may_create = may_start and can_create_tasks(service)
        task = hold_for_predecessors(new_task(service, slot=SLOT), all_tasks)
        return batch_steps([(CreateTask(task),)] if may_create else ())
    occupied = [slot for slot in slots_of(all_tasks) if slot.holders]
    return batch_steps(
        _evict(all_tasks, nodes, now_ms),
        requeue_at_ms=next_taint_eviction_ms(occupied, nodes, now_ms),
    )


def reconcile_orphaned(
    service: Service, tasks: Iterable[Task], nodes: Mapping[str, Node], now_ms: int
) -> Decision:
    """Return the actions for pods without a controller. The service goes with the last one."""
    all_tasks = list(tasks)
    if not any(
        occupies_slot(task) or (is_job(service) and task.desired_state != TASK_STATE_REMOVE)
        for task in all_tasks
    ):
        return Decision((RemoveService(service.id),))
    occupied = [slot for slot in slots_of(all_tasks) if slot.holders]
    return batch_steps(
        (*_evict(all_tasks, nodes, now_ms), *start_steps(all_tasks, nodes, now_ms)),
        requeue_at_ms=next_taint_eviction_ms(occupied, nodes, now_ms),
    )


def _evict(
    tasks: Iterable[Task], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    for task in tasks:
        if not (is_live(task) and occupies_slot(task) and has_node(task)):
            continue
        node = nodes.get(task.node_id)
        if node is not None and node.status.state == NODE_STATE_DOWN:
            continue
        reason = eviction_reason(task.spec, node, now_ms)
        if not reason and task.HasField("eviction"):
            reason = "is needed for another task"
        if reason:
            message = f"stopped without a replacement: its node {reason}"
            yield (
                SetDesiredState(task.id, TASK_STATE_SHUTDOWN),
                events.task_event(task, "TaskStopped", message, warning=True),
            )
