"""Preemption: evicts lower-priority tasks so that a pending higher-priority task fits.

A task may preempt others once the scheduler has found it unschedulable. It is nominated for the
node where preemption costs least: lowest victim priority first, then fewest victims. Until it is
placed, lower-priority tasks are kept off that node so that they cannot take the freed capacity.
Nothing is evicted for a task that will fit once the tasks that are already stopping are gone.

Source: Kubernetes, pod priority and preemption.
"""

from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.model.actions import Action, Decision, Evict, Nominate, batch_steps
from swarmpy.core.model.service import REPLICATED, REPLICATED_JOB, mode_of
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.filters.pipeline import (
    NODE_FILTERS,
    USAGE_FILTERS,
    applicable_filters,
    pass_all,
)
from swarmpy.core.scheduler.node_info import NodeInfo, build_node_infos
from swarmpy.core.scheduler.place import is_pending
from swarmpy.core.scheduler.topology import TopologyIndex
from swarmpy.core.storage.model import keeps_data_on_node
from swarmpy.pb.objects_pb2 import Node, Service, Task

PREEMPTIBLE_MODES = frozenset({REPLICATED, REPLICATED_JOB})
"""Modes whose tasks can move to another node. Tasks with volumes are never preempted."""
MAX_FAILED_GROUPS = 20
"""Limit on the groups without a solution in one decision, since each scans every node."""


@dataclass(frozen=True, slots=True)
class _Cost:
    """The cost of preempting on one node. Lower is better."""

    highest_priority: int
    tasks: int
    node_id: str
    victims: tuple[Task, ...]

    @property
    def order(self) -> tuple[int, int, str]:
        return (self.highest_priority, self.tasks, self.node_id)


def may_preempt(services: Iterable[Service]) -> bool:
    """Return whether the services have more than one priority."""
    return len({service.spec.task.priority for service in services}) > 1


def is_preemptible(task: Task, services: Mapping[str, Service]) -> bool:
    """Return whether a task with a higher priority may evict this one."""
    service = services.get(task.service_id)
    is_movable = service is not None and mode_of(service) in PREEMPTIBLE_MODES
    return is_movable and not keeps_data_on_node(task)


def holds_resources(task: Task) -> bool:
    """Return whether the task uses a node's resources and is not about to free them."""
    return has_node(task) and is_live(task) and not _is_departing(task)


def reconcile(
    nodes: Iterable[Node], services: Mapping[str, Service], tasks: Iterable[Task], now_ms: int
) -> Decision:
    """Return the nominations of pending tasks and the evictions that they need."""
    all_tasks = list(tasks)
    waiting = [task for task in all_tasks if _wants_preemption(task)]
    if not waiting:
        return Decision()
    preemptor = _Preemptor(nodes, services, all_tasks, now_ms)
    waiting.sort(key=lambda task: (-task.spec.priority, task.service_id, task.slot))
    return batch_steps(preemptor.preempt(waiting))


def _wants_preemption(task: Task) -> bool:
    is_unschedulable = bool(task.pending_reason) and not task.node_id
    return is_pending(task) and is_unschedulable and not task.spec.never_preempts


class _Preemptor:
    """A model of the nodes as they will be once all departing tasks are gone."""

    def __init__(
        self,
        nodes: Iterable[Node],
        services: Mapping[str, Service],
        tasks: Sequence[Task],
        now_ms: int,
    ) -> None:
        staying = [task for task in tasks if not _is_departing(task)]
        self._node_infos = build_node_infos(nodes, staying, now_ms)
        self._domains = TopologyIndex(self._node_infos.values(), services)
        self._preemptible: dict[str, list[Task]] = {node_id: [] for node_id in self._node_infos}
        for task in staying:
            if (
                is_preemptible(task, services)
                and task.node_id in self._preemptible
                and holds_resources(task)
            ):
                self._preemptible[task.node_id].append(task)

    def preempt(self, waiting: Iterable[Task]) -> Iterator[tuple[Action, ...]]:
        failed_groups: set[tuple[str, int]] = set()
        for task in waiting:
            group = (task.service_id, task.spec_version)
            if group in failed_groups:
                continue
            found = self._best(task)
            if found is None:
                failed_groups.add(group)
                if len(failed_groups) >= MAX_FAILED_GROUPS:
                    return
                continue
            self._apply(task, found)
            if task.nominated_node_id != found.node_id:
                yield (Nominate(task.id, found.node_id),)
            for victim in found.victims:
                yield (Evict(victim.id, f"was preempted by {task.service_name}", at_once=True),)

    def _best(self, task: Task) -> _Cost | None:
        requirements = TaskRequirements.of(task).with_topology(
            self._domains, self._node_infos.values()
        )
        node_filters, usage_filters = (
            applicable_filters(NODE_FILTERS, requirements),
            applicable_filters(USAGE_FILTERS, requirements),
        )
        costs = [
            cost
            for info in self._node_infos.values()
            if pass_all(node_filters, requirements, info)
            and (cost := self._cost(task, requirements, usage_filters, info)) is not None
        ]
        return min(costs, key=lambda cost: cost.order, default=None)

    def _cost(
        self,
        task: Task,
        requirements: TaskRequirements,
        usage_filters: Sequence[Filter],
        info: NodeInfo,
    ) -> _Cost | None:
        """Return the minimal victims on a node, or None if evicting all candidates is not
        enough.
        """
        lower = [
            other
            for other in self._preemptible[info.id]
            if other.spec.priority < task.spec.priority
        ]
        lower.sort(key=lambda other: (other.spec.priority, -other.created_at_ms, other.id))
        removed = []
        while not pass_all(usage_filters, requirements, info) and lower:
            removed.append(lower.pop(0))
            info.remove(removed[-1])
        enough = pass_all(usage_filters, requirements, info)
        victims = []
        for other in reversed(removed):
            info.add(other)
            if enough and not pass_all(usage_filters, requirements, info):
                info.remove(other)
                victims.append(other)
        for other in victims:
            info.add(other)
        if not enough:
            return None
        highest = max((other.spec.priority for other in victims), default=-(1 << 31))
        return _Cost(highest, len(victims), info.id, tuple(victims))

    def _apply(self, task: Task, found: _Cost) -> None:
        info = self._node_infos[found.node_id]
        for victim in found.victims:
            info.remove(victim)
            self._preemptible[found.node_id].remove(victim)
        info.add(task)


def _is_departing(task: Task) -> bool:
    return has_node(task) and (not occupies_slot(task) or task.HasField("eviction"))
