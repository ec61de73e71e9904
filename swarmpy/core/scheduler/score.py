"""Ranks the feasible nodes for the next task of a service.

The first of these criteria that differs decides:

1. this version of the service has not failed repeatedly on the node,
2. fewer untolerated prefer-no-schedule taints,
3. less excess over the preferred topology spread,
4. a higher sum of preference weights, with anti-affinity weights subtracted,
5. spread: fewer tasks of the service, then fewer tasks in total;
   binpack: the node with more reserved, then more tasks in total,
6. the lower node id, which makes decisions deterministic.

Groups that only spread share a `NodeQueue`, which orders nodes by total task count and id. That
order is a lower bound on any such group's rank, because the other criteria only add to it. A group
therefore ranks only the first few nodes, until no remaining node can beat the best one.
"""

import heapq
from collections.abc import Callable, Iterable, Sequence

from swarmpy.core.scheduler.affinity import AffinityTerm
from swarmpy.core.scheduler.constraint import parse
from swarmpy.core.scheduler.node_info import NodeInfo
from swarmpy.core.scheduler.taint import count_soft_taints, toleration_rules
from swarmpy.core.scheduler.topology import GroupTopology
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    PLACEMENT_STRATEGY_BINPACK,
    PLACEMENT_STRATEGY_SPREAD,
    PlacementStrategy,
)

FAILURE_THRESHOLD = 5
"""A node ranks last after this many failures of one service version within five minutes."""

STRATEGIES = {"spread": PLACEMENT_STRATEGY_SPREAD, "binpack": PLACEMENT_STRATEGY_BINPACK}

type Rank = tuple[bool, int, int, int, int, int, str]
"""Lower is better."""


class Ranking:
    """Ranks nodes for the tasks of one service version."""

    def __init__(
        self, first: Task, default: PlacementStrategy.ValueType, topology: GroupTopology
    ) -> None:
        """Rank nodes for tasks like `first`. `default` applies if the task sets no strategy."""
        placement = first.spec.placement
        self.service_id = first.service_id
        self._version = (first.service_id, first.spec_version)
        self._tolerated = toleration_rules(placement)
        self._weigh = preference_scorer(placement)
        self.topology = topology
        preferred = [skew for skew in topology.skews if not skew.rule.is_required]
        self._node_skews = [skew for skew in preferred if skew.is_local]
        self._domain_skews = [skew for skew in preferred if not skew.is_local]
        self._packs = (placement.strategy or default) == PLACEMENT_STRATEGY_BINPACK
        self.spreads_only = not (
            self._packs or self._weigh or self._node_skews or topology.node_preferences
        )
        """Whether the task count is the only criterion that can favor a node."""

    def rank_all(self, nodes: Iterable[NodeInfo]) -> list[tuple[Rank, NodeInfo]]:
        """Return nodes with their ranks."""
        if not self.spreads_only:
            return [(self(info), info) for info in nodes]
        service_id, version = self.service_id, self._version
        # __call__, inlined for speed: this runs for every node and every service.
        return [
            (
                (
                    info.failures.get(version, 0) >= FAILURE_THRESHOLD,
                    count_soft_taints(self._tolerated, info.node) if info.is_tainted else 0,
                    0,
                    0,
                    info.by_service.get(service_id, 0),
                    info.tasks,
                    info.id,
                ),
                info,
            )
            for info in nodes
        ]

    def __call__(self, info: NodeInfo) -> Rank:
        """Rank a node against the other nodes of its topology domains."""
        if self.spreads_only:
            return self.rank_all((info,))[0][0]
        return (
            info.failures.get(self._version, 0) >= FAILURE_THRESHOLD,
            count_soft_taints(self._tolerated, info.node) if info.is_tainted else 0,
            sum(skew.rounds(info) for skew in self._node_skews),
            -self._weight(info),
            *self._by_strategy(info),
            info.id,
        )

    def global_rank(self, rank: Rank, info: NodeInfo) -> Rank:
        """Return the rank across domains, by adding the terms that a whole domain shares."""
        if not self.topology.keys:
            return rank
        failing, taint_count, skewed, weight, *rest = rank
        skewed += sum(skew.excess(info) for skew in self._domain_skews)
        weight -= self._affinity_weight(self.topology.domain_preferences, info)
        return (failing, taint_count, skewed, weight, *rest)  # type: ignore[return-value]

    def _weight(self, info: NodeInfo) -> int:
        node_weight = self._weigh(info.node) if self._weigh else 0
        return node_weight + self._affinity_weight(self.topology.node_preferences, info)

    def _affinity_weight(self, terms: Iterable[AffinityTerm], info: NodeInfo) -> int:
        return sum(
            -term.weight if term.is_anti else term.weight
            for term in terms
            if self.topology.has_match(term, info)
        )

    def _by_strategy(self, info: NodeInfo) -> tuple[int, int]:
        if self._packs:
            return (-reserved_permille(info), -info.tasks)
        return (info.by_service.get(self.service_id, 0), info.tasks)


def preference_scorer(placement: Placement) -> Callable[[Node], int] | None:
    """Return a function that sums the weights of the preferences a node meets, or None if empty."""
    if not placement.preferences:
        return None
    weighed = [
        (parse(preference.constraint), preference.weight) for preference in placement.preferences
    ]
    return lambda node: sum(weight for constraint, weight in weighed if constraint.holds(node))


def reserved_permille(info: NodeInfo) -> int:
    """Return the reserved share of a node's CPU or memory, whichever is higher, in thousandths."""
    cpu_share = info.nano_cpus * 1000 // (info.total_nano_cpus or 1)
    memory_share = info.memory_bytes * 1000 // (info.total_memory_bytes or 1)
    return max(cpu_share, memory_share)


BULK_RANK_DIVISOR = 4
"""Once a group has ranked more than one in this many nodes, it ranks the rest in bulk."""


class NodeQueue:
    """Nodes ordered by task count, shared by successive groups. Task counts must only grow."""

    def __init__(self, nodes: Sequence[NodeInfo]) -> None:
        self._nodes = nodes
        self._remaining: list[tuple[int, str, NodeInfo]] = []
        self._taken: list[NodeInfo] = list(nodes)

    def reset(self) -> None:
        """Put all nodes back for the next group."""
        if len(self._taken) * BULK_RANK_DIVISOR > len(self._nodes):
            self._remaining = [(info.tasks, info.id, info) for info in self._nodes]
            heapq.heapify(self._remaining)
        else:
            for info in self._taken:
                heapq.heappush(self._remaining, (info.tasks, info.id, info))
        self._taken = []

    def may_beat(self, best: Rank | None) -> bool:
        """Return whether a remaining node may rank better than `best`."""
        if not self._remaining:
            return False
        tasks, node_id, _ = self._remaining[0]
        return best is None or (False, 0, 0, 0, 0, tasks, node_id) < best

    def take(self) -> list[NodeInfo]:
        """Remove and return the next node, or all remaining nodes in bulk."""
        if len(self._taken) * BULK_RANK_DIVISOR > len(self._nodes):
            more = [info for *_, info in self._remaining]
            self._remaining = []
        else:
            more = [heapq.heappop(self._remaining)[2]]
        self._taken += more
        return more
