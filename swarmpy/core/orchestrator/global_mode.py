"""Orchestrator for global services: keeps one task on every eligible node.

A task on a down node is left alone, because no other node can replace it and it may still be
running. When the node returns, its agent reports the task's state.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from itertools import chain

from swarmpy.core.model.actions import Action, CreateTask, Decision, SetDesiredState, take
from swarmpy.core.model.node import is_down
from swarmpy.core.model.slots import Slot, slots_of
from swarmpy.core.model.task import is_being_stopped, is_live, is_running
from swarmpy.core.orchestrator.eviction import must_leave, next_leave_ms, takes_tasks
from swarmpy.core.orchestrator.reaper import remove
from swarmpy.core.orchestrator.stop_first import limit_ms
from swarmpy.core.orchestrator.task_factory import may_make_tasks, new_task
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
    rows = list(tasks)
    if service.removing:
        return take(remove(rows))
    slots = {slot.node_id: slot for slot in slots_of(rows)}
    held = [slot for slot in slots.values() if slot.holders]
    may_fill = may_start and may_make_tasks(service)
    return take(
        chain(
            _leave(service, held, nodes, now_ms),
            fill(service, slots, nodes, now_ms) if may_fill else (),
        ),
        look_again_ms=next_leave_ms(held, nodes, now_ms),
    )


def fill(
    service: Service, slots: Mapping[str, Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each eligible node that has no task. `slots` is keyed by node id.

    The new task waits for any task that is still stopping there, for example after a drain, because
    both would use the same host ports and volumes.
    """
    for node in nodes.values():
        slot = slots.get(node.id)
        if (slot and slot.holders) or not takes_tasks(service.spec.task, node):
            continue
        stopping = [task for task in slot.tasks if is_being_stopped(task)] if slot else []
        start_after_ms = limit_ms(stopping, now_ms) if stopping else 0
        task = new_task(
            service, node_id=node.id, start_after_ms=start_after_ms, stop_first=bool(stopping)
        )
        yield (CreateTask(task),)


def leaving(service: Service, slot: Slot, node: Node, now_ms: int) -> Iterable[Task]:
    """Return the tasks in a node's slot that must be stopped.

    A task that was not yet running when its node went down is recreated when the node returns.
    """
    if must_leave(service.spec.task, node, now_ms, may_be_down=True):
        return slot.holders
    if is_down(node):
        return [task for task in slot.holders if is_live(task) and not is_running(task)]
    return ()


def _leave(
    service: Service, held: Iterable[Slot], nodes: Mapping[str, Node], now_ms: int
) -> Iterator[tuple[Action, ...]]:
    for slot in held:
        node = nodes.get(slot.node_id)
        if node is None:
            yield from remove(slot.tasks)
            continue
        for task in leaving(service, slot, node, now_ms):
            yield (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)
