"""Rebalancing: finds tasks to move after nodes have joined or recovered.

A task moves only if that improves the balance on the first criterion that distinguishes the two
nodes: the service's spread keys in order, then the service's tasks per node, then all tasks per
node. Balanced means that the counts differ by at most one, so a completed plan leaves nothing for
the next one to move.

These tasks never move: those of binpacked services or services being updated, those with a
required affinity or with volumes, and those that their service mode ties to a node.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from itertools import islice

from swarmpy.core.model.actions import AssignTask
from swarmpy.core.model.node import takes_new_tasks
from swarmpy.core.model.service import REPLICATED, mode_of
from swarmpy.core.model.task import counts_for_service, is_live, keeps_slot
from swarmpy.core.model.volumes import mounted
from swarmpy.core.scheduler.constraint import value_of
from swarmpy.core.scheduler.context import Around
from swarmpy.core.scheduler.node_info import NodeTally, tally
from swarmpy.core.scheduler.place import must_be_near, place
from swarmpy.core.update.update import SETTLED
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import PLACEMENT_STRATEGY_BINPACK, TASK_STATE_PENDING

REASON = "is being rebalanced"


@dataclass(frozen=True, slots=True)
class Move:
    """A task and the node that it should move to."""

    task: Task
    to_node_id: str


def plan(
    nodes: Iterable[Node], tasks: Iterable[Task], around: Around, now_ms: int
) -> Iterator[Move]:
    """Yield moves, most unbalanced service first. Each assumes that the earlier ones are done."""
    rows = list(tasks)
    if any(_is_under_way(task) for task in rows):
        return
    tallies = tally(nodes, rows, now_ms)
    by_service: dict[str, list[Task]] = {}
    for task in rows:
        if counts_for_service(task) and task.node_id in tallies:
            by_service.setdefault(task.service_id, []).append(task)
    for service_id, own in sorted(by_service.items(), key=lambda pair: (-_most(pair[1]), pair[0])):
        service = around.services.get(service_id)
        if service is not None and _is_spread(service, around):
            yield from _even_out(own, tallies, around)


def _is_under_way(task: Task) -> bool:
    return task.HasField("eviction") and is_live(task) and keeps_slot(task)


def _most(tasks: Sequence[Task]) -> int:
    return max(Counter(task.node_id for task in tasks).values())


def _is_spread(service: Service, around: Around) -> bool:
    placement = service.spec.task.placement
    packs = (placement.strategy or around.strategy) == PLACEMENT_STRATEGY_BINPACK
    is_settled = not service.removing and service.rollout.state in SETTLED
    return mode_of(service) == REPLICATED and not packs and is_settled


def _even_out(
    own: Sequence[Task], tallies: Mapping[str, NodeTally], around: Around
) -> Iterator[Move]:
    """Yield moves for one service until no move improves its balance."""
    staying = {task.id: task for task in own if not _is_tied(task)}
    while staying:
        crowded = max(staying.values(), key=lambda task: _crowd(task, tallies))
        move = _move(crowded, tallies, around)
        if move is None:
            return
        del staying[crowded.id]
        yield move


def _is_tied(task: Task) -> bool:
    """Return whether a required affinity or a volume ties the task to its node."""
    return must_be_near(task) or any(mounted(task.spec))


def _crowd(task: Task, tallies: Mapping[str, NodeTally]) -> tuple[int, ...]:
    """Return a sort key that is highest for the task in the most crowded location."""
    on = tallies[task.node_id]
    values = (_count(task, key, value_of(key, on.node), tallies) for key in _keys(task))
    return (*values, on.by_service.get(task.service_id, 0), on.tasks, task.slot)


def _move(task: Task, tallies: Mapping[str, NodeTally], around: Around) -> Move | None:
    """Return a better node for the task, if any, and update the node infos as if it had moved."""
    on = tallies[task.node_id]
    on.remove(task)
    placed = next(place([_as_waiting(task)], tallies, around), None)
    if isinstance(placed, AssignTask):
        to = tallies[placed.node_id]
        if takes_new_tasks(on.node) and to is not on and _evens(task, on, to, tallies):
            return Move(task, to.id)
        to.remove(_as_waiting(task))
    on.add(task)
    return None


def _as_waiting(task: Task) -> Task:
    waiting = Task()
    waiting.CopyFrom(task)
    waiting.node_id = ""
    waiting.status.state = TASK_STATE_PENDING
    return waiting


def _evens(task: Task, on: NodeTally, to: NodeTally, tallies: Mapping[str, NodeTally]) -> bool:
    """Return whether the move improves the balance. The task is already counted at the target.

    It does if the target, with the task, has no more tasks than the source has without it.
    """
    for key in _keys(task):
        from_value, to_value = value_of(key, on.node), value_of(key, to.node)
        if from_value != to_value:
            left = _count(task, key, from_value, tallies)
            there = _count(task, key, to_value, tallies)
            if left != there - 1:
                return left >= there
    left, there = (one.by_service.get(task.service_id, 0) for one in (on, to))
    if left != there - 1:
        return left >= there
    return on.tasks >= to.tasks


def _keys(task: Task) -> list[str]:
    """Return the service's spread keys, most significant first."""
    placement = task.spec.placement
    return [*placement.spread, *(one.topology_key for one in placement.topology_spread)]


def _count(task: Task, key: str, value: str, tallies: Mapping[str, NodeTally]) -> int:
    return sum(
        on.by_service.get(task.service_id, 0)
        for on in tallies.values()
        if value_of(key, on.node) == value
    )


def first(moves: Iterable[Move], most: int) -> list[Move]:
    """Return the first moves up to the limit, without computing the rest of the plan."""
    return list(islice(moves, most))
