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
"""A node ranks last after this many failures of one service version within five minutes."""

STRATEGIES = {"spread": PLACEMENT_STRATEGY_SPREAD, "binpack": PLACEMENT_STRATEGY_BINPACK}

Rank: TypeAlias = tuple[bool, int, int, int, int, int, str]
"""Lower is better."""


class Ranking:
    """Ranks nodes for the tasks of one service version."""

    def __init__(
        self, first: Task, default: PlacementStrategy.ValueType, neighbours: Neighbours
    ) -> None:
        """Rank nodes for tasks like `first`. `default` applies if the task sets no strategy."""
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
        """Whether the task count is the only criterion that can favor a node."""

    def of_all(self, nodes: Iterable[NodeTally]) -> list[tuple[Rank, NodeTally]]:
        """Return nodes with their ranks."""
        if not self.spreads_only:
            return [(self(on), on) for on in nodes]
        service_id, version = self.service_id, self._version
        # __call__, inlined for speed: this runs for every node and every service.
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
        """Rank a node against the other nodes of its topology domains."""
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
        """Return the rank across domains, by adding the terms that a whole domain shares."""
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
    """Return a function that sums the weights of the preferences a node meets, or None if empty."""
    if not placement.preferences:
        return None
    weighed = [(parse(one.constraint), one.weight) for one in placement.preferences]
    return lambda node: sum(weight for wish, weight in weighed if wish.holds(node))


def fullness(on: NodeTally) -> int:
    """Return the reserved share of a node's CPU or memory, whichever is higher, in thousandths."""
    of_cpus = on.nano_cpus * 1000 // (on.total_nano_cpus or 1)
    of_memory = on.memory_bytes * 1000 // (on.total_memory_bytes or 1)
    return max(of_cpus, of_memory)


FEW = 4
"""Once a group has ranked more than one in this many nodes, it ranks the rest in bulk."""


class Order:
    """Nodes ordered by task count, shared by successive groups. Task counts must only grow."""

    def __init__(self, nodes: Sequence[NodeTally]) -> None:
        self._nodes = nodes
        self._left: list[tuple[int, str, NodeTally]] = []
        self._taken: list[NodeTally] = list(nodes)

    def begin(self) -> None:
        """Put all nodes back for the next group."""
        if len(self._taken) * FEW > len(self._nodes):
            self._left = [(on.tasks, on.id, on) for on in self._nodes]
            heapq.heapify(self._left)
        else:
            for on in self._taken:
                heapq.heappush(self._left, (on.tasks, on.id, on))
        self._taken = []

    def may_beat(self, best: Rank | None) -> bool:
        """Return whether a remaining node may rank better than `best`."""
        if not self._left:
            return False
        tasks, node_id, _ = self._left[0]
        return best is None or (False, 0, 0, 0, 0, tasks, node_id) < best

    def take(self) -> list[NodeTally]:
        """Remove and return the next node, or all remaining nodes in bulk."""
        if len(self._taken) * FEW > len(self._nodes):
            more = [on for *_, on in self._left]
            self._left = []
        else:
            more = [heapq.heappop(self._left)[2]]
        self._taken += more
        return more
