"""The scheduling decision: assigns each pending task to a node, or records why it cannot.

Tasks of one service version have the same requirements and are placed as a group, highest priority
first. Usage filters are only rerun on the node that has just received a task. Node filters run
once for all groups with the same requirements.

Groups with a required affinity are placed last, because their options depend on where the others
went. They are retried as long as a round places any task, and each round has the cost of a group.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TypeAlias

from swarmpy.core.model.actions import AssignTask, SetPendingReason
from swarmpy.core.model.task import keeps_slot
from swarmpy.core.scheduler.context import NOTHING_AROUND, Around
from swarmpy.core.scheduler.filters.base import Need
from swarmpy.core.scheduler.filters.pipeline import (
    FILTERS,
    NODE_FILTERS,
    USAGE_FILTERS,
    asked,
    pass_all,
)
from swarmpy.core.scheduler.node_info import Load, NodeTally, host_ports, load_of
from swarmpy.core.scheduler.pending_reason import bound_reason, pending_reason
from swarmpy.core.scheduler.score import Ranking
from swarmpy.core.scheduler.spread import Branch, Layout, Rules
from swarmpy.core.scheduler.topology import Domains
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING

Placement: TypeAlias = AssignTask | SetPendingReason
Group: TypeAlias = deque[Task]
"""Tasks with the same requirements. A task is removed from its group when it is assigned."""


def place(
    tasks: Iterable[Task],
    tallies: Mapping[str, NodeTally],
    around: Around = NOTHING_AROUND,
    suited: Suited | None = None,
) -> Iterator[Placement]:
    """Yield an action for each pending task, except where its pending reason is unchanged.

    Tasks that already have a node id (global modes) are only checked against that node. A
    feasibility
    cache from earlier decisions may be passed in as long as the nodes have not changed.

    The node infos are updated with every placement, so no node is overcommitted. References to
    placed
    tasks are dropped, so that a million old task objects are not kept in memory next to the new
    ones.
    """
    groups = _groups(tasks)
    del tasks
    placing = _Placing(tallies, around, suited or Suited(tallies.values()))
    following = []
    for group in sorted(groups.values(), key=lambda group: -group[0].spec.priority):
        if must_be_near(group[0]):
            following.append(group)
        else:
            yield from placing.give(group)
            yield from placing.explain(group)
    while following:
        before = sum(map(len, following))
        for group in following:
            yield from placing.give(group)
        following = [group for group in following if group]
        if sum(map(len, following)) == before:
            break
    for left in following:
        yield from placing.explain(left)


def is_pending(task: Task) -> bool:
    """Return whether a task is PENDING and still occupies its slot."""
    return task.status.state == TASK_STATE_PENDING and keeps_slot(task)


def _groups(tasks: Iterable[Task]) -> dict[tuple[object, ...], Group]:
    groups: dict[tuple[object, ...], Group] = {}
    for task in tasks:
        if is_pending(task):
            groups.setdefault(_alike(task), deque()).append(task)
    return groups


def _alike(task: Task) -> tuple[object, ...]:
    """Return a key that is equal for tasks that can be placed as one group."""
    if not task.service_id:
        return (task.id,)
    ports = host_ports(task.ports) if task.ports else None
    return (task.service_id, task.spec_version, task.node_id, task.bound_by, ports)


class Suited:
    """Caches the nodes that pass the node filters, for each distinct set of requirements."""

    def __init__(self, nodes: Iterable[NodeTally]) -> None:
        self._nodes = list(nodes)
        self._known: dict[tuple[object, ...], frozenset[str]] = {}

    def to(self, need: Need) -> frozenset[str]:
        """Return the ids of the nodes that pass every node filter."""
        key = (need.constraints, need.tolerated, need.platforms, need.plugins, need.priority)
        if key not in self._known:
            filters = asked(NODE_FILTERS, need)
            self._known[key] = frozenset(on.id for on in self._nodes if pass_all(filters, need, on))
        return self._known[key]


class _Placing:
    """The state of one scheduling decision."""

    def __init__(self, tallies: Mapping[str, NodeTally], around: Around, suited: Suited) -> None:
        self._tallies = tallies
        self._strategy = around.strategy
        self._suited = suited
        self._domains = Domains(tallies.values(), around.services)
        self._layouts: dict[tuple[str, ...], Layout] = {}

    def give(self, group: Group) -> Iterator[AssignTask]:
        """Yield assignments for as many tasks of the group as fit. The rest stay in the group."""
        if not group:
            return
        need = self._need(group[0])
        if group[0].node_id:
            yield from self._give_its_own(group, need)
            return
        filters = asked(USAGE_FILTERS, need)

        def takes_more(on: NodeTally) -> bool:
            return pass_all(filters, need, on)

        rank = Ranking(group[0], self._strategy, need.around)
        rules = Rules(rank, self._suited.to(need), takes_more)
        tree = Branch(rules, self._layout(group[0].spec.placement.spread))
        load = load_of(group[0])
        while group and (on := tree.take()) is not None:
            yield _assign(group.popleft(), load, on, need)

    def _give_its_own(self, group: Group, need: Need) -> Iterator[AssignTask]:
        for _ in range(len(group)):
            task = group.popleft()
            on = self._tallies.get(task.node_id)
            if on is not None and pass_all(asked(FILTERS, need), need, on):
                yield _assign(task, load_of(task), on, need)
            else:
                group.append(task)

    def _layout(self, preferences: Sequence[str]) -> Layout:
        keys = tuple(preferences)
        if keys not in self._layouts:
            self._layouts[keys] = Layout(keys, list(self._tallies.values()))
        return self._layouts[keys]

    def explain(self, left: Sequence[Task]) -> Iterator[SetPendingReason]:
        """Yield the pending reason for the unplaced tasks of a group."""
        if not left:
            return
        node_id = left[0].node_id
        if left[0].bound_by:
            reason = bound_reason(self._need(left[0]), left[0], self._tallies.get(node_id))
        elif node_id and node_id not in self._tallies:
            reason = f"its node {node_id} is not in the swarm"
        else:
            nodes = [self._tallies[node_id]] if node_id else self._tallies.values()
            reason = pending_reason(self._need(left[0]), nodes)
        for task in left:
            if task.pending_reason != reason:
                yield SetPendingReason(task.id, reason)

    def _need(self, first: Task) -> Need:
        need = Need.of(first)
        # Only topology spread needs the feasible nodes. Skipping them otherwise avoids a scan of
        # all nodes for each global task.
        known = {first.node_id} if first.node_id or not need.skews else self._suited.to(need)
        return need.among(
            self._domains, (on for node_id, on in self._tallies.items() if node_id in known)
        )


def _assign(task: Task, load: Load, on: NodeTally, need: Need) -> AssignTask:
    on.take(load)
    need.around.add(on, load)
    return AssignTask(task.id, on.id)


def must_be_near(task: Task) -> bool:
    """Return whether a task has a required affinity, and so depends on where others are placed."""
    return any(not one.weight for one in task.spec.placement.affinity)
