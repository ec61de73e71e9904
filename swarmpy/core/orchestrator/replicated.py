"""Orchestrator for replicated services: keeps `replicas` slots filled.

It counts slots and not tasks: a slot is filled while a task occupies it, running or not. Apart
from evictions, other controllers decide what happens within a filled slot (see ../README.md).

Source: moby/swarmkit design/orchestrators.md.
"""

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import chain, count, islice

from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    Decision,
    SetDesiredState,
    batch_steps,
    earliest,
    removal_steps,
)
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.slots import Slot, SlotKey, occupied_slots, slots_of
from swarmpy.core.model.volumes import VolumeById, no_volume
from swarmpy.core.orchestrator.eviction import (
    eviction_steps,
    next_surge_deadline_ms,
    next_taint_eviction_ms,
)
from swarmpy.core.orchestrator.kept_containers import reuse_after_stop
from swarmpy.core.orchestrator.node_wait import next_wait_end_ms
from swarmpy.core.orchestrator.task_factory import (
    can_create_tasks,
    is_current,
    near_data_of,
    new_tasks,
)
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
    """Return the actions that bring `service` to its desired replica count.

    `tasks` are all of its tasks, and `nodes` must include their nodes. No slot is filled unless
    `may_start` is true.
    """
    all_tasks = list(tasks)
    if service.removing:
        return batch_steps(removal_steps(all_tasks))
    occupied = occupied_slots(all_tasks)
    desired = service.spec.replicated.replicas
    surplus = _surplus(occupied.values(), len(occupied) - desired)
    dropped = {slot.key for slot in surplus}
    kept = [slot for slot in occupied.values() if slot.key not in dropped]
    may_fill = may_start and can_create_tasks(service)
    return batch_steps(
        chain(
            (step for slot in surplus for step in _vacate(slot, is_stop=not desired)),
            eviction_steps(service, kept, nodes, now_ms, find_volume, node_wait_ms=node_wait_ms),
            _fill(service, all_tasks, occupied, desired - len(occupied)) if may_fill else (),
        ),
        requeue_at_ms=earliest(
            next_taint_eviction_ms(kept, nodes, now_ms),
            next_surge_deadline_ms(service, kept, now_ms),
            next_wait_end_ms(all_tasks, nodes, node_wait_ms, now_ms),
        ),
    )


def _vacate(slot: Slot, *, is_stop: bool) -> Iterator[tuple[Action, ...]]:
    """Scaling to 0 is how a service is stopped, so its tasks stay as history, with their logs."""
    if not is_stop or follows_kubernetes_rules(slot.tasks[-1].spec):
        return removal_steps(slot.tasks)
    return ((SetDesiredState(task.id, TASK_STATE_SHUTDOWN),) for task in slot.holders)


def _fill(
    service: Service, tasks: Iterable[Task], occupied: Collection[SlotKey], missing: int
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each missing slot: first those that a stop has left, then the lowest."""
    kept = (task for task in tasks if task.desired_state == TASK_STATE_SHUTDOWN)
    last = {slot.number: slot.tasks[-1] for slot in slots_of(kept if missing > 0 else ())}
    numbers = chain(last, (number for number in count(1) if number not in last))
    free = (number for number in numbers if (number, "") not in occupied)
    for task in new_tasks(service, islice(free, max(0, missing))):
        if (stopped := last.get(task.slot)) is not None:
            near_data_of(task, stopped)
            if is_current(service, stopped):
                reuse_after_stop(service, stopped, task)
        yield (CreateTask(task),)


def _surplus(occupied: Iterable[Slot], number: int) -> list[Slot]:
    """Return the `number` slots to remove when scaling down.

    Unavailable slots go first, then those on the most crowded nodes, then the highest numbers,
    because clients often know the first replica by name. If the slots have anonymous volumes, only
    the number counts, so that scaling up and down again returns to the same data.
    """
    if number <= 0:
        return []
    on_node: Counter[str] = Counter()
    ranked: list[tuple[bool, int, int, Slot]] = []
    for slot in occupied:
        node_id = next((task.node_id for task in slot.holders if task.node_id), "")
        on_node[node_id] += 1
        ranked.append((slot.is_available, -on_node[node_id], -slot.number, slot))
    tasks = (task for *_, slot in ranked for task in slot.tasks)
    has_data = any(task.status.has_anonymous_volumes or task.anonymous_volumes for task in tasks)
    ranked.sort(key=lambda entry: entry[2:3] if has_data else entry[:3])
    return [slot for *_, slot in ranked[:number]]
