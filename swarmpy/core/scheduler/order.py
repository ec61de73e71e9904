"""Nodes in the order of their tasks, shared by groups that only spread: each ranks the first few.

Whatever the group, a node comes no earlier than its number of tasks lets it (rank.py: what else
counts only adds). So a node need not be ranked before one with fewer tasks, or the smaller id,
has turned out worse.
"""

from __future__ import annotations

import heapq
from collections.abc import Sequence

from swarmpy.core.scheduler.node_info import NodeTally
from swarmpy.core.scheduler.score import Rank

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
