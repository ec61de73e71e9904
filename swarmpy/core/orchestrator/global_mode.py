"""Orchestrator for global services: keeps one task on every eligible node.

A task on a down node is left alone, because no other node can replace it and it may still be
running. When the node returns, its agent reports the task's state.
"""

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain

from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    Decision,
    SetDesiredState,
    batch_steps,
    removal_steps,
)
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import is_job
from swarmpy.core.model.slots import Slot, slots_of
from swarmpy.core.model.task import is_being_stopped, is_live, is_running, last_node_id
from swarmpy.core.orchestrator.eviction import (
    eviction_reason,
    is_eligible_node,
    next_taint_eviction_ms,
)
from swarmpy.core.orchestrator.kept_containers import reuse_after_stop
from swarmpy.core.orchestrator.stop_first import stop_deadline_ms
from swarmpy.core.orchestrator.task_factory import can_create_tasks, is_current, new_task
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN


def reconcile(
    service: Service,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    may_start: bool = True,
) -> Decision:
    """Return the actions that leave one task of `service` on each eligible node.

    `tasks` are all of the service's tasks, and `nodes` all nodes. A paused node keeps its task but
    gets no new one. No slot is filled unless `may_start` is true.
    """
    all_tasks = list(tasks)
    if service.removing:
        return batch_steps(removal_steps(all_tasks))
    slots = {slot.node_id: slot for slot in slots_of(all_tasks)}
    occupied = [slot for slot in slots.values() if slot.holders]
    may_fill = may_start and can_create_tasks(service)
    return batch_steps(
        chain(
            _stop_steps(service, occupied, nodes, now_ms),
            fill_node_slots(service, slots, nodes, now_ms) if may_fill else (),
        ),
        requeue_at_ms=next_taint_eviction_ms(occupied, nodes, now_ms),
    )


def fill_node_slots(
    service: Service, slots: Mapping[str, Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each eligible node that has no task. `slots` is keyed by node id.

    The new task waits for any task that is still stopping there, for example after a drain, because
    both would use the same host ports and volumes.
    """
    for node in nodes.values():
        slot = slots.get(node.id)
        if (slot and slot.holders) or not is_eligible_node(service.spec.task, node):
            continue
        stopping = [task for task in slot.tasks if is_being_stopped(task)] if slot else []
        start_after_ms = stop_deadline_ms(stopping, now_ms) if stopping else 0
        task = new_task(
            service, node_id=node.id, start_after_ms=start_after_ms, stop_first=bool(stopping)
        )
        if slot and slot.tasks[-1].spec_version == task.spec_version and not is_job(service):
            task.last_node_id = last_node_id(slot.tasks[-1])
        if slot and is_current(service, slot.tasks[-1]):
            reuse_after_stop(service, slot.tasks[-1], task)
        yield (CreateTask(task),)


def tasks_to_stop(service: Service, slot: Slot, node: Node, now_ms: int) -> Iterable[Task]:
    """Return the tasks in a node's slot that must be stopped.

    A task that was not yet running when its node went down is recreated when the node returns.
    """
    if eviction_reason(service.spec.task, node, now_ms, may_be_down=True):
        return slot.holders
    if is_down(node):
        return [task for task in slot.holders if is_live(task) and not is_running(task)]
    return ()


def _stop_steps(
    service: Service, occupied: Iterable[Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    for slot in occupied:
        node = nodes.get(slot.node_id)
        if node is None:
            yield from removal_steps(slot.tasks)
            continue
        for task in tasks_to_stop(service, slot, node, now_ms):
            yield (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)
