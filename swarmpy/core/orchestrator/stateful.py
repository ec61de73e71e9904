"""Orchestrator for stateful services: fills slots in order, with at most one task each.

    ordered    slot n + 1 is filled once all lower slots are ready; scaling down waits until the
               remaining slots are ready, stops the highest slot, and the next one when nothing
               runs in it any more
    parallel   all slots at once

A slot is ready while its task is running and healthy, or has completed where that is allowed.

A new task waits until the other tasks of its slot are known to have terminated (stop_first.py). A
task with data on its node stays there while the node is down: it cannot be replaced elsewhere, and
it may still be running.

Source: Kubernetes, StatefulSet, deployment and scaling guarantees.
"""

from collections.abc import Collection, Iterable, Iterator, Mapping

from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    Decision,
    SetDesiredState,
    batch_steps,
    earliest,
    removal_steps,
)
from swarmpy.core.model.service import (
    desired_slots,
    is_below_partition,
    may_complete,
    rules_of,
    set_stateful_identity,
)
from swarmpy.core.model.slots import Slot, slots_of
from swarmpy.core.model.task import has_completed, is_live, occupies_slot
from swarmpy.core.model.volumes import VolumeById, no_volume
from swarmpy.core.orchestrator.eviction import eviction_steps, next_taint_eviction_ms
from swarmpy.core.orchestrator.kept_containers import reuse_after_stop
from swarmpy.core.orchestrator.node_wait import next_wait_end_ms
from swarmpy.core.orchestrator.stop_first import hold_for_predecessors
from swarmpy.core.orchestrator.task_factory import can_create_tasks, is_current, new_task, successor
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN


def reconcile(  # noqa: PLR0913
    service: Service,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    may_start: bool = True,
    find_volume: VolumeById = no_volume,
    node_wait_ms: int = 0,
) -> Decision:
    """Return the actions that bring `service` to its desired slots.

    `tasks` are all of its tasks, and `nodes` must include their nodes. No slot is filled unless
    `may_start` is true.
    """
    all_tasks = list(tasks)
    if service.removing:
        return batch_steps(removal_steps(all_tasks))
    slots = {slot.number: slot for slot in slots_of(all_tasks)}
    desired = desired_slots(service)
    surplus = [slot for slot in slots.values() if slot.number not in desired]
    waiting = _waiting_to_stop(service, slots, surplus)
    kept = [slot for slot in slots.values() if slot.number in desired and slot.holders] + waiting
    may_fill = may_start and can_create_tasks(service)
    return batch_steps(
        (
            *_scale_down(service, surplus, may_stop=not waiting),
            *eviction_steps(service, kept, nodes, now_ms, find_volume, node_wait_ms=node_wait_ms),
            *(_fill(service, slots) if may_fill else ()),
        ),
        requeue_at_ms=earliest(
            next_taint_eviction_ms(kept, nodes, now_ms),
            next_wait_end_ms(all_tasks, nodes, node_wait_ms, now_ms),
        ),
    )


def _fill(service: Service, slots: Mapping[int, Slot]) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each slot to fill now, the lowest first."""
    in_order = not service.spec.stateful.parallel
    for number in desired_slots(service):
        slot = slots.get(number)
        if slot is None or not slot.holders:
            others = slot.tasks if slot else ()
            yield (
                CreateTask(
                    hold_for_predecessors(_task_for(service, number, slots.values()), others)
                ),
            )
            if in_order:
                return
        elif in_order and not _is_ready(service, slot):
            return


def _task_for(service: Service, number: int, slots: Collection[Slot]) -> Task:
    """Return a new task for the slot. Below the partition it copies the older version's spec."""
    if is_below_partition(service, number):
        for task in (task for slot in slots for task in slot.holders):
            if is_below_partition(service, task.slot) and not is_current(service, task):
                older = successor(task)
                older.slot = number
                set_stateful_identity(older, service)
                return older
    task = new_task(service, slot=number)
    for slot in slots:
        if slot.number == number and is_current(service, slot.tasks[-1]):
            reuse_after_stop(service, slot.tasks[-1], task)
    return task


def _waiting_to_stop(
    service: Service, slots: Mapping[int, Slot], surplus: list[Slot]
) -> list[Slot]:
    """Return the surplus slots that keep running because they may be the only healthy ones.

    As in Kubernetes, an unready pod also waits for the surplus pods below it to become ready.
    """
    running = [slot for slot in surplus if slot.is_live]
    if service.spec.stateful.parallel or not running:
        return []
    needed = [slots.get(number) for number in desired_slots(service)]
    if rules_of(service.spec).is_kubernetes and not running[-1].is_available:
        needed += running[:-1]
    return [] if all(slot and _is_ready(service, slot) for slot in needed) else running


def _scale_down(
    service: Service, surplus: Iterable[Slot], *, may_stop: bool
) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that stop surplus slots, highest first, and remove those that have
    stopped.
    """
    for slot in sorted(surplus, key=lambda slot: -slot.number):
        live = [task for task in slot.tasks if is_live(task)]
        if not live:
            yield from removal_steps(slot.tasks)
            continue
        for task in live:
            if may_stop and occupies_slot(task):
                yield (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)
        if not service.spec.stateful.parallel:
            return


def _is_ready(service: Service, slot: Slot) -> bool:
    return slot.is_available or any(
        has_completed(task) and may_complete(service, task) for task in slot.holders
    )
