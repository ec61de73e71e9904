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

import heapq
from collections.abc import Callable, Iterable, Sequence

from swarmpy.core.scheduler.constraint import find_value, value_of
from swarmpy.core.scheduler.node_info import NodeInfo
from swarmpy.core.scheduler.score import NodeQueue, Rank, Ranking
from swarmpy.core.scheduler.topology import Skew


class SelectionRules:
    """The criteria for choosing between nodes, shared by all leaves."""

    def __init__(
        self,
        rank: Ranking,
        feasible: frozenset[str],
        has_capacity: Callable[[NodeInfo], bool],
    ) -> None:
        """Choose among the feasible node ids, best rank first, while each node has capacity.

        A node without capacity is not checked again, because it cannot regain any within a group.
        """
        self.rank = rank
        self.feasible_ids = feasible
        self.has_capacity = has_capacity
        required = [skew for skew in rank.topology.skews if skew.rule.is_required]
        self.node_skews = [skew for skew in required if skew.is_local]
        self._domain_skews = [skew for skew in required if not skew.is_local]
        self.is_node_local = rank.topology.is_unconstrained
        """Whether a placement affects only the node that receives the task."""

    def partition(self, nodes: Sequence[NodeInfo]) -> Iterable[Sequence[NodeInfo]]:
        """Partition the nodes into heaps by the topology domains that they belong to."""
        keys = self.rank.topology.keys
        if not keys:
            return [nodes]
        grouped: dict[tuple[str | None, ...], list[NodeInfo]] = {}
        for info in nodes:
            grouped.setdefault(tuple(find_value(key, info.node) for key in keys), []).append(info)
        return grouped.values()

    def domain_allows(self, info: NodeInfo) -> bool:
        """Return whether the skew rules currently allow a task in this node's domains."""
        return all(skew.allows(info) for skew in self._domain_skews)


class Leaf:
    """Nodes that are compared by rank alone."""

    def __init__(
        self, rules: SelectionRules, feasible: Sequence[NodeInfo], queue: NodeQueue
    ) -> None:
        """The queue must hold the same nodes as the sequence."""
        self._rules = rules
        if rules.is_node_local and rules.rank.spreads_only:
            queue.reset()
            self._heaps = [_Heap(rules, (), queue)]
        else:
            self._heaps = [_Heap(rules, domain_nodes) for domain_nodes in rules.partition(feasible)]

    def best(self) -> Rank | None:
        """Return the rank of the node that `take` would return, or None."""
        found = self._find()
        return None if found is None else found[0]

    def take(self) -> NodeInfo | None:
        """Return the best node for the next task, or None if no node can run it."""
        if self._rules.is_node_local and len(self._heaps) == 1:  # nothing to compare
            return None if self._heaps[0].top() is None else self._heaps[0].take()
        found = self._find()
        return None if found is None else found[1].take()

    def _find(self) -> tuple[Rank, _Heap] | None:
        tops = [
            (self._rules.rank.global_rank(*top), heap)
            for heap in self._heaps
            if (top := heap.top()) is not None and self._rules.domain_allows(top[1])
        ]
        return min(tops, key=lambda pair: pair[0], default=None)


class _Heap:
    """The nodes of one combination of topology domains, best first."""

    def __init__(
        self, rules: SelectionRules, nodes: Iterable[NodeInfo], queue: NodeQueue | None = None
    ) -> None:
        """Nodes from the queue are ranked lazily, only when they may be the best."""
        self._rules = rules
        self._queue = queue
        self._nodes = rules.rank.rank_all(nodes)
        heapq.heapify(self._nodes)
        self._parked: list[tuple[Skew, list[tuple[int, str, NodeInfo]]]] = [
            (skew, []) for skew in rules.node_skews
        ]
        self._last_chosen: NodeInfo | None = None

    def top(self) -> tuple[Rank, NodeInfo] | None:
        """Return the best node that can run a task, with its rank in this heap."""
        self._refresh()
        return self._nodes[0] if self._nodes else None

    def take(self) -> NodeInfo:
        """Pop the top node. The caller must add the task to that node before the next call."""
        self._last_chosen = heapq.heappop(self._nodes)[1]
        return self._last_chosen

    def _refresh(self) -> None:
        """Re-rank the last chosen node, restore parked nodes that are eligible, and drop
        full ones.
        """
        if self._last_chosen is not None:
            self._push(self._last_chosen)
            self._last_chosen = None
        for skew, parked in self._parked:
            while parked and parked[0][0] <= skew.minimum:
                self._push(heapq.heappop(parked)[2])
        self._drop_full()
        queue = self._queue
        while queue is not None and queue.may_beat(self._nodes[0][0] if self._nodes else None):
            self._rank_more(queue.take())
            self._drop_full()

    def _rank_more(self, more: Sequence[NodeInfo]) -> None:
        if len(more) == 1:
            self._push(more[0])
        else:
            self._nodes += self._rules.rank.rank_all(more)
            heapq.heapify(self._nodes)

    def _drop_full(self) -> None:
        while self._nodes and not self._is_ready(self._nodes[0][1]):
            heapq.heappop(self._nodes)

    def _push(self, info: NodeInfo) -> None:
        heapq.heappush(self._nodes, (self._rules.rank(info), info))

    def _is_ready(self, info: NodeInfo) -> bool:
        """Return whether a node can run a task now. Park it if only the skew prevents that."""
        if not self._rules.has_capacity(info):
            return False
        for skew, parked in self._parked:
            if not skew.allows(info):
                heapq.heappush(parked, (skew.required_minimum(info), info.id, info))
                return False
        return True


class Layout:
    """Nodes grouped by the values of spread keys, shared by all services with those keys."""

    def __init__(self, preferences: Sequence[str], nodes: Sequence[NodeInfo]) -> None:
        self.nodes = nodes
        self.children: list[Layout] = []
        """One child per value of the first key, sorted by value. Empty if there are no keys."""
        if preferences:
            by_value: dict[str, list[NodeInfo]] = {}
            for info in nodes:
                by_value.setdefault(value_of(preferences[0], info.node), []).append(info)
            self.children = [Layout(preferences[1:], by_value[value]) for value in sorted(by_value)]
        self._feasible: dict[frozenset[str], Sequence[NodeInfo]] = {}
        self._queues: dict[frozenset[str], NodeQueue] = {}

    def feasible(self, ids: frozenset[str]) -> Sequence[NodeInfo]:
        """Return the nodes that have one of these ids."""
        if ids not in self._feasible:
            self._feasible[ids] = [info for info in self.nodes if info.id in ids]
        return self._feasible[ids]

    def queue(self, ids: frozenset[str]) -> NodeQueue:
        """Return the shared queue of the nodes that have one of these ids."""
        if ids not in self._queues:
            self._queues[ids] = NodeQueue(self.feasible(ids))
        return self._queues[ids]


class Branch:
    """A subtree: the nodes that share the values of some keys. The root holds all nodes."""

    def __init__(self, rules: SelectionRules, layout: Layout, *, is_root: bool = True) -> None:
        """Infeasible nodes contribute to the task counts but are never chosen."""
        self._children = [Branch(rules, child, is_root=False) for child in layout.children]
        self._leaf: Leaf | None = None
        self._can_cache = rules.is_node_local
        self._best: Rank | None = None
        self._is_cached = False
        self._tasks: int
        if self._children:
            # Private access to an instance of the same class.
            self._tasks = sum(branch._tasks for branch in self._children)  # noqa: SLF001
        else:
            service_id = rules.rank.service_id
            counted = () if is_root else layout.nodes  # counts only compare sibling branches
            self._tasks = sum([info.by_service.get(service_id, 0) for info in counted])
            self._leaf = Leaf(
                rules, layout.feasible(rules.feasible_ids), layout.queue(rules.feasible_ids)
            )

    def best(self) -> Rank | None:
        """Return the rank of the node that `take` would return, or None."""
        if not self._is_cached:
            self._best = self._compute_best()
            self._is_cached = self._can_cache
        return self._best

    def _compute_best(self) -> Rank | None:
        if self._leaf is not None:
            return self._leaf.best()
        branch = self._best_child()
        return None if branch is None else branch.best()

    def take(self) -> NodeInfo | None:
        """Return the best node for the next task, or None if no node can run it.

        The caller must add the task to that node before the next call.
        """
        if self._leaf is not None:
            found = self._leaf.take()
        else:
            branch = self._best_child()
            found = None if branch is None else branch.take()
        self._tasks += found is not None
        self._is_cached = False
        return found

    def _best_child(self) -> Branch | None:
        """Return the child with the fewest tasks. The rank of its best node breaks ties."""
        ranked = [
            (branch._tasks, rank, branch)  # noqa: SLF001 - same class
            for branch in self._children
            if (rank := branch.best()) is not None
        ]
        return min(ranked, key=lambda item: item[:2])[2] if ranked else None
