"""Orchestrator for replicated services: keeps `replicas` slots filled.

It counts slots and not tasks: a slot is filled while a task occupies it, running or not. Apart
from evictions, other controllers decide what happens within a filled slot (see ../README.md).

Source: moby/swarmkit design/orchestrators.md.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Iterable, Iterator, Mapping
from itertools import chain, count, islice

from swarmpy.core.model.actions import Action, CreateTask, Decision, take
from swarmpy.core.model.slots import Slot, SlotKey, held_slots
from swarmpy.core.orchestrator.eviction import moves, next_leave_ms, next_limit_ms
from swarmpy.core.orchestrator.reaper import remove
from swarmpy.core.orchestrator.task_factory import may_make_tasks, new_tasks
from swarmpy.pb.objects_pb2 import Node, Service, Task


def reconcile(
    service: Service,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    may_start: bool = True,
) -> Decision:
    """Return the actions that bring `service` to its desired replica count.

    `tasks` are all of its tasks, and `nodes` must include their nodes. No slot is filled unless
    `may_start` is true.
    """
    rows = list(tasks)
    if service.removing:
        return take(remove(rows))
    held = held_slots(rows)
    wanted = service.spec.replicated.replicas
    surplus = _surplus(held.values(), len(held) - wanted)
    dropped = {slot.key for slot in surplus}
    kept = [slot for slot in held.values() if slot.key not in dropped]
    may_fill = may_start and may_make_tasks(service)
    return take(
        chain(
            (step for slot in surplus for step in remove(slot.tasks)),
            moves(service, kept, nodes, now_ms),
            _fill(service, held, wanted - len(held)) if may_fill else (),
        ),
        look_again_ms=min(
            filter(
                None, (next_leave_ms(kept, nodes, now_ms), next_limit_ms(service, kept, now_ms))
            ),
            default=None,
        ),
    )


def _fill(
    service: Service, held: Collection[SlotKey], missing: int
) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each missing slot, the lowest free numbers first."""
    free = (number for number in count(1) if (number, "") not in held)
    for task in new_tasks(service, islice(free, max(0, missing))):
        yield (CreateTask(task),)


def _surplus(held: Iterable[Slot], number: int) -> list[Slot]:
    """Return the `number` slots to remove when scaling down.

    Unavailable slots go first, then those on the most crowded nodes, then the highest numbers,
    because clients often know the first replica by name.
    """
    if number <= 0:
        return []
    on_node: Counter[str] = Counter()
    worth: list[tuple[bool, int, int, Slot]] = []
    for slot in held:
        node_id = next((task.node_id for task in slot.holders if task.node_id), "")
        on_node[node_id] += 1
        worth.append((slot.runs, -on_node[node_id], -slot.number, slot))
    worth.sort(key=lambda entry: entry[:3])
    return [slot for *_, slot in worth[:number]]
