"""Nodes in the order of their tasks, shared by groups that only spread: each ranks the first few.

Whatever the group, a node comes no earlier than its number of tasks lets it (rank.py: what else
counts only adds). So a node need not be ranked before one with fewer tasks, or the smaller id,
has turned out worse.

How good a node is for one more task of a service, among those that can take it.

In this order, the first difference counting:

1. this version of the service has not failed there over and over,
2. fewer taints that say other nodes are preferred,
3. a smaller skew beyond what the service would like,
4. a larger sum of the weights of the service's preferences, those against subtracted,
5. spread: fewer tasks of the service, then fewer tasks;
   binpack: the fuller node by what is reserved, then more tasks,
6. the smaller id, so that equal states give equal decisions.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Sequence
from typing import TypeAlias

from swarmpy.core.scheduler.affinity import Term
from swarmpy.core.scheduler.constraint import parse
from swarmpy.core.scheduler.node_info import NodeTally
from swarmpy.core.scheduler.taint import tolerances, unwelcome
from swarmpy.core.scheduler.topology import Neighbours
from swarmpy.pb.objects_pb2 import Node, Task
from swarmpy.pb.specs_pb2 import Placement
from swarmpy.pb.types_pb2 import (
    PLACEMENT_STRATEGY_BINPACK,
    PLACEMENT_STRATEGY_SPREAD,
    PlacementStrategy,
)

FAILURES_TOO_MANY = 5
"""Of one service version on one node within five minutes: then other nodes come first."""

STRATEGIES = {"spread": PLACEMENT_STRATEGY_SPREAD, "binpack": PLACEMENT_STRATEGY_BINPACK}

Rank: TypeAlias = tuple[bool, int, int, int, int, int, str]
"""Smaller is better."""


class Ranking:
    """Ranks nodes for the tasks of one service version."""

    def __init__(
        self, first: Task, default: PlacementStrategy.ValueType, neighbours: Neighbours
    ) -> None:
        """Rank for tasks like `first`; `default` is the strategy of those that do not say."""
        placement = first.spec.placement
        self.service_id = first.service_id
        self._version = (first.service_id, first.spec_version)
        self._tolerated = tolerances(placement)
        self._weigh = weigher(placement)
        self.neighbours = neighbours
        liked = [skew for skew in neighbours.skews if not skew.rule.is_required]
        self._skews_of_node = [skew for skew in liked if skew.is_local]
        self._skews_of_value = [skew for skew in liked if not skew.is_local]
        self._packs = (placement.strategy or default) == PLACEMENT_STRATEGY_BINPACK
        self.spreads_only = not (
            self._packs or self._weigh or self._skews_of_node or neighbours.of_node
        )
        """Nothing makes a node better than its number of tasks does."""

    def of_all(self, nodes: Iterable[NodeTally]) -> list[tuple[Rank, NodeTally]]:
        """Return nodes with their ranks."""
        if not self.spreads_only:
            return [(self(on), on) for on in nodes]
        service_id, version = self.service_id, self._version
        # What __call__ comes to, spelled out: this is asked of each node for each service.
        return [
            (
                (
                    on.failures.get(version, 0) >= FAILURES_TOO_MANY,
                    unwelcome(self._tolerated, on.node) if on.is_tainted else 0,
                    0,
                    0,
                    on.by_service.get(service_id, 0),
                    on.tasks,
                    on.id,
                ),
                on,
            )
            for on in nodes
        ]

    def __call__(self, on: NodeTally) -> Rank:
        """Rank a node among those that change together when one of them is given a task."""
        if self.spreads_only:
            return self.of_all((on,))[0][0]
        return (
            on.failures.get(self._version, 0) >= FAILURES_TOO_MANY,
            unwelcome(self._tolerated, on.node) if on.is_tainted else 0,
            sum(skew.rounds(on) for skew in self._skews_of_node),
            -self._weight(on),
            *self._by_strategy(on),
            on.id,
        )

    def whole(self, rank: Rank, on: NodeTally) -> Rank:
        """Return the rank among all nodes, with what all the nodes of some values share."""
        if not self.neighbours.keys:
            return rank
        failing, unwelcome_count, skewed, weight, *rest = rank
        skewed += sum(skew.excess(on) for skew in self._skews_of_value)
        weight -= self._felt(self.neighbours.of_value, on)
        return (failing, unwelcome_count, skewed, weight, *rest)  # type: ignore[return-value]

    def _weight(self, on: NodeTally) -> int:
        of_node = self._weigh(on.node) if self._weigh else 0
        return of_node + self._felt(self.neighbours.of_node, on)

    def _felt(self, terms: Iterable[Term], on: NodeTally) -> int:
        return sum(
            -term.weight if term.is_anti else term.weight
            for term in terms
            if self.neighbours.has(term, on)
        )

    def _by_strategy(self, on: NodeTally) -> tuple[int, int]:
        if self._packs:
            return (-fullness(on), -on.tasks)
        return (on.by_service.get(self.service_id, 0), on.tasks)


def weigher(placement: Placement) -> Callable[[Node], int] | None:
    """Return what adds up the weights of the preferences that a node meets; None without any."""
    if not placement.preferences:
        return None
    weighed = [(parse(one.constraint), one.weight) for one in placement.preferences]
    return lambda node: sum(weight for wish, weight in weighed if wish.holds(node))


def fullness(on: NodeTally) -> int:
    """Return how much of a node is reserved, in thousandths: of its cpus or of its memory,
    whichever is more.
    """
    of_cpus = on.nano_cpus * 1000 // (on.nano_cpus_in_all or 1)
    of_memory = on.memory_bytes * 1000 // (on.memory_bytes_in_all or 1)
    return max(of_cpus, of_memory)


FEW = 4
"""A group that has ranked more than one in so many nodes ranks the others at once."""


class Order:
    """The nodes that one group after the other takes from. Their tasks only become more."""

    def __init__(self, nodes: Sequence[NodeTally]) -> None:
        self._nodes = nodes
        self._left: list[tuple[int, str, NodeTally]] = []
        self._taken: list[NodeTally] = list(nodes)

    def begin(self) -> None:
        """Let another group begin: all nodes are there again."""
        if len(self._taken) * FEW > len(self._nodes):
            self._left = [(on.tasks, on.id, on) for on in self._nodes]
            heapq.heapify(self._left)
        else:
            for on in self._taken:
                heapq.heappush(self._left, (on.tasks, on.id, on))
        self._taken = []

    def may_beat(self, best: Rank | None) -> bool:
        """Say whether one of the nodes that are left may be better than the best so far."""
        if not self._left:
            return False
        tasks, node_id, _ = self._left[0]
        return best is None or (False, 0, 0, 0, 0, tasks, node_id) < best

    def take(self) -> list[NodeTally]:
        """Take out the next node, or all that are left."""
        if len(self._taken) * FEW > len(self._nodes):
            more = [on for *_, on in self._left]
            self._left = []
        else:
            more = [heapq.heappop(self._left)[2]]
        self._taken += more
        return more
