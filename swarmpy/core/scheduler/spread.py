"""Picks the best node for each task of a group, spreading tasks evenly over label values.

The nodes form a decision tree with one level per spread preference, one branch per value of its
key, and the nodes at the leaves. At each level a task follows the branch with the fewest tasks of
its service. In a leaf it goes to the node that score.py ranks best. A branch also counts the tasks
on its full nodes, because a zone failure takes those down too.

A leaf keeps one heap per combination of topology domains; usually there is only one. Score terms
that a placement changes equally for a whole heap are not stored in it, but are added when the heap
tops are compared. A task therefore costs one heap operation plus a look at the top of each heap.

A node that currently exceeds the maximum skew is parked in a separate heap, ordered by the minimum
count at which it becomes eligible again. A node is only parked again after it has received a task,
so this adds one heap operation per task.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Sequence

from swarmpy.core.scheduler.constraint import find_value, value_of
from swarmpy.core.scheduler.node_info import NodeTally
from swarmpy.core.scheduler.score import Order, Rank, Ranking
from swarmpy.core.scheduler.topology import Skew


class Rules:
    """The criteria for choosing between nodes, shared by all leaves."""

    def __init__(
        self,
        rank: Ranking,
        suited: frozenset[str],
        takes_more: Callable[[NodeTally], bool],
    ) -> None:
        """Choose among the feasible node ids, best rank first, while each node has capacity.

        A node without capacity is not checked again, because it cannot regain any within a group.
        """
        self.rank = rank
        self.suited = suited
        self.takes_more = takes_more
        required = [skew for skew in rank.neighbours.skews if skew.rule.is_required]
        self.of_node = [skew for skew in required if skew.is_local]
        self._of_heap = [skew for skew in required if not skew.is_local]
        self.are_of_nodes = rank.neighbours.is_quiet
        """Whether a placement affects only the node that receives the task."""

    def apart(self, nodes: Sequence[NodeTally]) -> Iterable[Sequence[NodeTally]]:
        """Partition the nodes into heaps by the topology domains that they belong to."""
        keys = self.rank.neighbours.keys
        if not keys:
            return [nodes]
        grouped: dict[tuple[str | None, ...], list[NodeTally]] = {}
        for on in nodes:
            grouped.setdefault(tuple(find_value(key, on.node) for key in keys), []).append(on)
        return grouped.values()

    def lets_in(self, on: NodeTally) -> bool:
        """Return whether the skew rules currently allow a task in this node's domains."""
        return all(skew.allows(on) for skew in self._of_heap)


class Leaf:
    """Nodes that are compared by rank alone."""

    def __init__(self, rules: Rules, suited: Sequence[NodeTally], order: Order) -> None:
        """The queue must hold the same nodes as the sequence."""
        self._rules = rules
        if rules.are_of_nodes and rules.rank.spreads_only:
            order.begin()
            self._heaps = [_Heap(rules, (), order)]
        else:
            self._heaps = [_Heap(rules, alike) for alike in rules.apart(suited)]

    def best(self) -> Rank | None:
        """Return the rank of the node that `take` would return, or None."""
        found = self._find()
        return None if found is None else found[0]

    def take(self) -> NodeTally | None:
        """Return the best node for the next task, or None if no node can run it."""
        if self._rules.are_of_nodes and len(self._heaps) == 1:  # nothing to compare
            return None if self._heaps[0].top() is None else self._heaps[0].take()
        found = self._find()
        return None if found is None else found[1].take()

    def _find(self) -> tuple[Rank, _Heap] | None:
        tops = [
            (self._rules.rank.whole(*top), heap)
            for heap in self._heaps
            if (top := heap.top()) is not None and self._rules.lets_in(top[1])
        ]
        return min(tops, key=lambda pair: pair[0], default=None)


class _Heap:
    """The nodes of one combination of topology domains, best first."""

    def __init__(
        self, rules: Rules, nodes: Iterable[NodeTally], order: Order | None = None
    ) -> None:
        """Nodes from the queue are ranked lazily, only when they may be the best."""
        self._rules = rules
        self._order = order
        self._nodes = rules.rank.of_all(nodes)
        heapq.heapify(self._nodes)
        self._waiting: list[tuple[Skew, list[tuple[int, str, NodeTally]]]] = [
            (skew, []) for skew in rules.of_node
        ]
        self._given: NodeTally | None = None

    def top(self) -> tuple[Rank, NodeTally] | None:
        """Return the best node that can run a task, with its rank in this heap."""
        self._settle()
        return self._nodes[0] if self._nodes else None

    def take(self) -> NodeTally:
        """Pop the top node. The caller must add the task to that node before the next call."""
        self._given = heapq.heappop(self._nodes)[1]
        return self._given

    def _settle(self) -> None:
        """Re-rank the last chosen node, restore parked nodes that are eligible, and drop
        full ones.
        """
        if self._given is not None:
            self._push(self._given)
            self._given = None
        for skew, waiting in self._waiting:
            while waiting and waiting[0][0] <= skew.least:
                self._push(heapq.heappop(waiting)[2])
        self._drop_full()
        order = self._order
        while order is not None and order.may_beat(self._nodes[0][0] if self._nodes else None):
            self._rank_more(order.take())
            self._drop_full()

    def _rank_more(self, more: Sequence[NodeTally]) -> None:
        if len(more) == 1:
            self._push(more[0])
        else:
            self._nodes += self._rules.rank.of_all(more)
            heapq.heapify(self._nodes)

    def _drop_full(self) -> None:
        while self._nodes and not self._is_ready(self._nodes[0][1]):
            heapq.heappop(self._nodes)

    def _push(self, on: NodeTally) -> None:
        heapq.heappush(self._nodes, (self._rules.rank(on), on))

    def _is_ready(self, on: NodeTally) -> bool:
        """Return whether a node can run a task now. Park it if only the skew prevents that."""
        if not self._rules.takes_more(on):
            return False
        for skew, waiting in self._waiting:
            if not skew.allows(on):
                heapq.heappush(waiting, (skew.needs(on), on.id, on))
                return False
        return True


class Layout:
    """Nodes grouped by the values of spread keys, shared by all services with those keys."""

    def __init__(self, preferences: Sequence[str], nodes: Sequence[NodeTally]) -> None:
        self.nodes = nodes
        self.below: list[Layout] = []
        """One child per value of the first key, sorted by value. Empty if there are no keys."""
        if preferences:
            by_value: dict[str, list[NodeTally]] = {}
            for on in nodes:
                by_value.setdefault(value_of(preferences[0], on.node), []).append(on)
            self.below = [Layout(preferences[1:], by_value[value]) for value in sorted(by_value)]
        self._suited: dict[frozenset[str], Sequence[NodeTally]] = {}
        self._orders: dict[frozenset[str], Order] = {}

    def suited(self, ids: frozenset[str]) -> Sequence[NodeTally]:
        """Return the nodes that have one of these ids."""
        if ids not in self._suited:
            self._suited[ids] = [on for on in self.nodes if on.id in ids]
        return self._suited[ids]

    def order(self, ids: frozenset[str]) -> Order:
        """Return the shared queue of the nodes that have one of these ids."""
        if ids not in self._orders:
            self._orders[ids] = Order(self.suited(ids))
        return self._orders[ids]


class Branch:
    """A subtree: the nodes that share the values of some keys. The root holds all nodes."""

    def __init__(self, rules: Rules, layout: Layout) -> None:
        """Infeasible nodes contribute to the task counts but are never chosen."""
        self._below = [Branch(rules, below) for below in layout.below]
        self._leaf: Leaf | None = None
        self._is_alone = rules.are_of_nodes
        self._best: Rank | None = None
        self._is_known = False
        self._tasks: int
        if self._below:
            # Private access to an instance of the same class.
            self._tasks = sum(branch._tasks for branch in self._below)  # noqa: SLF001
        else:
            service_id = rules.rank.service_id
            self._tasks = sum([on.by_service.get(service_id, 0) for on in layout.nodes])
            self._leaf = Leaf(rules, layout.suited(rules.suited), layout.order(rules.suited))

    def best(self) -> Rank | None:
        """Return the rank of the node that `take` would return, or None."""
        if not self._is_known:
            self._best = self._look()
            self._is_known = self._is_alone
        return self._best

    def _look(self) -> Rank | None:
        if self._leaf is not None:
            return self._leaf.best()
        branch = self._best_below()
        return None if branch is None else branch.best()

    def take(self) -> NodeTally | None:
        """Return the best node for the next task, or None if no node can run it.

        The caller must add the task to that node before the next call.
        """
        if self._leaf is not None:
            found = self._leaf.take()
        else:
            branch = self._best_below()
            found = None if branch is None else branch.take()
        self._tasks += found is not None
        self._is_known = False
        return found

    def _best_below(self) -> Branch | None:
        """Return the child with the fewest tasks. The rank of its best node breaks ties."""
        ranked = [
            (branch._tasks, rank, branch)  # noqa: SLF001 - same class
            for branch in self._below
            if (rank := branch.best()) is not None
        ]
        return min(ranked, key=lambda item: item[:2])[2] if ranked else None
