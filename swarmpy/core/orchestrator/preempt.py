"""Preemption: evicts lower-priority tasks so that a pending higher-priority task fits.

A task may preempt others once the scheduler has found it unschedulable. It is nominated for the
node where preemption costs least: lowest victim priority first, then fewest victims. Until it is
placed, lower-priority tasks are kept off that node so that they cannot take the freed capacity.
Nothing is evicted for a task that will fit once the tasks that are already stopping are gone.

Source: Kubernetes, pod priority and preemption.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.model.actions import Action, Decision, Evict, Nominate, take
from swarmpy.core.model.service import REPLICATED, REPLICATED_JOB, mode_of
from swarmpy.core.model.task import has_node, is_live, keeps_slot
from swarmpy.core.model.volumes import mounted
from swarmpy.core.scheduler.filters.base import Filter, Need
from swarmpy.core.scheduler.filters.pipeline import NODE_FILTERS, USAGE_FILTERS, asked, pass_all
from swarmpy.core.scheduler.node_info import NodeTally, tally
from swarmpy.core.scheduler.place import is_pending
from swarmpy.core.scheduler.topology import Domains
from swarmpy.pb.objects_pb2 import Node, Service, Task

MOVABLE = frozenset({REPLICATED, REPLICATED_JOB})
"""Modes whose tasks can move to another node. Tasks with volumes are never preempted."""
GROUPS_AT_ONCE = 20
"""Limit on the groups without a solution in one decision, since each scans every node."""


@dataclass(frozen=True, slots=True)
class _Cost:
    """The cost of preempting on one node. Lower is better."""

    highest: int
    tasks: int
    node_id: str
    victims: tuple[Task, ...]

    @property
    def order(self) -> tuple[int, int, str]:
        return (self.highest, self.tasks, self.node_id)


def may_displace(services: Iterable[Service]) -> bool:
    """Return whether the services have more than one priority."""
    return len({service.spec.task.priority for service in services}) > 1


def reconcile(
    nodes: Iterable[Node], services: Mapping[str, Service], tasks: Iterable[Task], now_ms: int
) -> Decision:
    """Return the nominations of pending tasks and the evictions that they need."""
    rows = list(tasks)
    waiting = [task for task in rows if _seeks_room(task)]
    if not waiting:
        return Decision()
    board = _Board(nodes, services, rows, now_ms)
    waiting.sort(key=lambda task: (-task.spec.priority, task.service_id, task.slot))
    return take(board.make_room(waiting))


def _seeks_room(task: Task) -> bool:
    looked_for = bool(task.pending_reason) and not task.node_id
    return is_pending(task) and looked_for and not task.spec.never_preempts


class _Board:
    """A model of the nodes as they will be once all departing tasks are gone."""

    def __init__(
        self,
        nodes: Iterable[Node],
        services: Mapping[str, Service],
        tasks: Sequence[Task],
        now_ms: int,
    ) -> None:
        staying = [task for task in tasks if not _leaves(task)]
        self._tallies = tally(nodes, staying, now_ms)
        self._domains = Domains(self._tallies.values(), services)
        self._movable: dict[str, list[Task]] = {node_id: [] for node_id in self._tallies}
        for task in staying:
            service = services.get(task.service_id)
            has_data = any(mounted(task.spec))
            is_movable = service is not None and mode_of(service) in MOVABLE and not has_data
            if is_movable and task.node_id in self._movable and has_node(task) and is_live(task):
                self._movable[task.node_id].append(task)

    def make_room(self, waiting: Iterable[Task]) -> Iterator[tuple[Action, ...]]:
        hopeless: set[tuple[str, int]] = set()
        for task in waiting:
            group = (task.service_id, task.spec_version)
            if group in hopeless:
                continue
            found = self._best(task)
            if found is None:
                hopeless.add(group)
                if len(hopeless) >= GROUPS_AT_ONCE:
                    return
                continue
            self._take(task, found)
            if task.nominated_node_id != found.node_id:
                yield (Nominate(task.id, found.node_id),)
            for victim in found.victims:
                yield (Evict(victim.id, f"was preempted by {task.service_name}", at_once=True),)

    def _best(self, task: Task) -> _Cost | None:
        need = Need.of(task).among(self._domains, self._tallies.values())
        suits, fits = asked(NODE_FILTERS, need), asked(USAGE_FILTERS, need)
        costs = [
            cost
            for on in self._tallies.values()
            if pass_all(suits, need, on) and (cost := self._cost(task, need, fits, on)) is not None
        ]
        return min(costs, key=lambda cost: cost.order, default=None)

    def _cost(self, task: Task, need: Need, fits: Sequence[Filter], on: NodeTally) -> _Cost | None:
        """Return the minimal victims on a node, or None if evicting all candidates is not
        enough.
        """
        lower = [one for one in self._movable[on.id] if one.spec.priority < task.spec.priority]
        lower.sort(key=lambda one: (one.spec.priority, -one.created_at_ms, one.id))
        gone = []
        while not pass_all(fits, need, on) and lower:
            gone.append(lower.pop(0))
            on.remove(gone[-1])
        enough = pass_all(fits, need, on)
        victims = []
        for one in reversed(gone):
            on.add(one)
            if enough and not pass_all(fits, need, on):
                on.remove(one)
                victims.append(one)
        for one in victims:
            on.add(one)
        if not enough:
            return None
        highest = max((one.spec.priority for one in victims), default=-(1 << 31))
        return _Cost(highest, len(victims), on.id, tuple(victims))

    def _take(self, task: Task, found: _Cost) -> None:
        on = self._tallies[found.node_id]
        for victim in found.victims:
            on.remove(victim)
            self._movable[found.node_id].remove(victim)
        on.add(task)


def _leaves(task: Task) -> bool:
    return has_node(task) and (not keeps_slot(task) or task.HasField("eviction"))
