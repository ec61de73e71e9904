"""Where among many nodes a task runs best: spread evenly over the values of labels.

Nodes form a tree: one level for each spread preference, one branch for each value of its
key, and the nodes at the leaves. The next task goes down the branch with the fewest tasks
of its service, level by level; in a leaf it goes to the node that rank.py calls the best.

A branch counts tasks also on nodes that cannot take another one: what runs in a zone is
lost with the zone, full or not.

The best of the nodes at one leaf of the tree, one task after the other.

The nodes lie in heaps, one for each combination of values that change together (mostly there
is one heap). What a placed task changes for all nodes of a heap alike is not in the heap: it
is added when the tops are compared. So a task costs a heap step, and a look at each heap.

A node whose skew is too large for now waits aside, ordered by the lowest count that lets it
come back. It waits only after it was given a task, so that adds up to a heap step a task.
"""

from __future__ import annotations

import heapq
from collections.abc import Callable, Iterable, Sequence

from swarmpy.core.scheduler.constraint import find_value, value_of
from swarmpy.core.scheduler.node_info import NodeTally
from swarmpy.core.scheduler.score import Order, Rank, Ranking
from swarmpy.core.scheduler.topology import Skew


class Rules:
    """What decides between nodes, the same in every leaf."""

    def __init__(
        self,
        rank: Ranking,
        suited: frozenset[str],
        takes_more: Callable[[NodeTally], bool],
    ) -> None:
        """Give nodes of these ids, best rank first, each while it takes more.

        A node that once takes no more is not asked again: that answer never changes.
        """
        self.rank = rank
        self.suited = suited
        self.takes_more = takes_more
        required = [skew for skew in rank.neighbours.skews if skew.rule.is_required]
        self.of_node = [skew for skew in required if skew.is_local]
        self._of_heap = [skew for skew in required if not skew.is_local]
        self.are_of_nodes = rank.neighbours.is_quiet
        """A task that is placed changes nothing but the node that it is given to."""

    def apart(self, nodes: Sequence[NodeTally]) -> Iterable[Sequence[NodeTally]]:
        """Return the nodes of each heap: those that share what changes for all of them."""
        keys = self.rank.neighbours.keys
        if not keys:
            return [nodes]
        grouped: dict[tuple[str | None, ...], list[NodeTally]] = {}
        for on in nodes:
            grouped.setdefault(tuple(find_value(key, on.node) for key in keys), []).append(on)
        return grouped.values()

    def lets_in(self, on: NodeTally) -> bool:
        """Say whether the nodes of the heap that this is one of may take a task now."""
        return all(skew.allows(on) for skew in self._of_heap)


class Leaf:
    """Nodes that are compared by rank alone."""

    def __init__(self, rules: Rules, suited: Sequence[NodeTally], order: Order) -> None:
        """`order` has the same nodes as `suited`."""
        self._rules = rules
        if rules.are_of_nodes and rules.rank.spreads_only:
            order.begin()
            self._heaps = [_Heap(rules, (), order)]
        else:
            self._heaps = [_Heap(rules, alike) for alike in rules.apart(suited)]

    def best(self) -> Rank | None:
        """Return the rank of the node that `take` would give, or None."""
        found = self._find()
        return None if found is None else found[0]

    def take(self) -> NodeTally | None:
        """Return the best node for one more task, or None when no node takes it."""
        if self._rules.are_of_nodes and len(self._heaps) == 1:  # nothing to compare it with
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
    """Nodes that change together, best first."""

    def __init__(
        self, rules: Rules, nodes: Iterable[NodeTally], order: Order | None = None
    ) -> None:
        """`order` has nodes that are ranked only when they may be the best."""
        self._rules = rules
        self._order = order
        self._nodes = rules.rank.of_all(nodes)
        heapq.heapify(self._nodes)
        self._waiting: list[tuple[Skew, list[tuple[int, str, NodeTally]]]] = [
            (skew, []) for skew in rules.of_node
        ]
        self._given: NodeTally | None = None

    def top(self) -> tuple[Rank, NodeTally] | None:
        """Return the best node that takes a task, with its rank in this heap."""
        self._settle()
        return self._nodes[0] if self._nodes else None

    def take(self) -> NodeTally:
        """Take out the top. The caller adds a task to its tally before it asks again."""
        self._given = heapq.heappop(self._nodes)[1]
        return self._given

    def _settle(self) -> None:
        """Put the node given last to where its tally says it belongs; then drop full ones."""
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
        """Say whether a node takes a task now; if it may later, let it wait aside."""
        if not self._rules.takes_more(on):
            return False
        for skew, waiting in self._waiting:
            if not skew.allows(on):
                heapq.heappush(waiting, (skew.needs(on), on.id, on))
                return False
        return True


class Layout:
    """Nodes by the values of some keys: the same for all services that ask for these keys."""

    def __init__(self, preferences: Sequence[str], nodes: Sequence[NodeTally]) -> None:
        self.nodes = nodes
        self.below: list[Layout] = []
        """By the values of the first key, in their order; none without a key."""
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
        """Return them in the order that all groups share."""
        if ids not in self._orders:
            self._orders[ids] = Order(self.suited(ids))
        return self._orders[ids]


class Branch:
    """Nodes that share the values of some keys, or (the root) all of them."""

    def __init__(self, rules: Rules, layout: Layout) -> None:
        """Nodes that take no task count but are never given."""
        self._below = [Branch(rules, below) for below in layout.below]
        self._leaf: Leaf | None = None
        self._is_alone = rules.are_of_nodes
        self._best: Rank | None = None
        self._is_known = False
        self._tasks: int
        if self._below:
            # A branch knows its own kind.
            self._tasks = sum(branch._tasks for branch in self._below)  # noqa: SLF001
        else:
            service_id = rules.rank.service_id
            self._tasks = sum([on.by_service.get(service_id, 0) for on in layout.nodes])
            self._leaf = Leaf(rules, layout.suited(rules.suited), layout.order(rules.suited))

    def best(self) -> Rank | None:
        """Return the rank of the node that `take` would give, or None."""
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
        """Return the best node for one more task, or None when no node takes it.

        The caller adds the task to that node's tally before it takes again.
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
        """Return the branch with the fewest tasks; of equal ones that with the best node."""
        ranked = [
            (branch._tasks, rank, branch)  # noqa: SLF001 - a branch knows its own kind
            for branch in self._below
            if (rank := branch.best()) is not None
        ]
        return min(ranked, key=lambda item: item[:2])[2] if ranked else None
