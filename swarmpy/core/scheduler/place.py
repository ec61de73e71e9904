"""The scheduling decision: assigns each pending task to a node, or records why it cannot.

Tasks of one service version have the same requirements and are placed as a group, highest priority
first. Usage filters are only rerun on the node that has just received a task. Node filters run
once for all groups with the same requirements.

Restarts come before new tasks of their priority. One that no node can take returns to its last
node, where fewer filters apply.

Groups with a required affinity are placed last, because their options depend on where the others
went. They are retried as long as a round places any task, and each round has the cost of a group.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial

from swarmpy.core.model.actions import AssignTask, SetPendingReason
from swarmpy.core.model.node import can_restart_tasks, is_active, is_drained, is_rebooting
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.task import occupies_slot
from swarmpy.core.network.loopback import node_conflict
from swarmpy.core.scheduler.colocation import ColocatedStack, Colocation
from swarmpy.core.scheduler.context import EMPTY_CONTEXT, SchedulingContext
from swarmpy.core.scheduler.filters.base import TaskRequirements
from swarmpy.core.scheduler.filters.pipeline import (
    FILTERS,
    NODE_FILTERS,
    RESTART_FILTERS,
    USAGE_FILTERS,
    applicable_filters,
    pass_all,
)
from swarmpy.core.scheduler.node_info import NodeInfo, TaskFootprint, footprint_of, host_ports
from swarmpy.core.scheduler.pending_reason import pending_reason, volume_bound_reason
from swarmpy.core.scheduler.queue import Obstacle
from swarmpy.core.scheduler.score import Ranking
from swarmpy.core.scheduler.spread import Branch, Layout, SelectionRules
from swarmpy.core.scheduler.topology import TopologyIndex
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING, TASK_STATE_REJECTED

type Placement = AssignTask | SetPendingReason
type Group = deque[Task]
"""Tasks with the same requirements. A task is removed from its group when it is assigned."""


def place(
    tasks: Iterable[Task],
    node_infos: Mapping[str, NodeInfo],
    context: SchedulingContext = EMPTY_CONTEXT,
    feasibility: FeasibilityCache | None = None,
    on_unschedulable: Callable[[Iterable[Task], Obstacle], None] = lambda _tasks, _obstacle: None,
) -> Iterator[Placement]:
    """Yield an action for each pending task, except where its pending reason is unchanged.

    Tasks that already have a node id (global modes) are only checked against that node. One
    with a preferred node gets it if it passes the filters, regardless of rank. A stop-first
    task waits there, without a pending reason, while its predecessor is in the way. Nodes that
    can publish a task's loopback ports, or have pulled its images, come before the others. A
    feasibility cache from earlier decisions may be passed in as long as the nodes have not changed.
    `on_unschedulable` is called for the tasks of each group that stay pending.

    The node infos are updated with every placement, so no node is overcommitted. References to
    placed tasks are dropped, so that a million old task objects are not kept in memory next to the
    new ones.
    """
    groups = _groups(tasks)
    del tasks
    scheduling = _SchedulingPass(
        node_infos, context, feasibility or FeasibilityCache(node_infos.values()), on_unschedulable
    )
    with_affinity = []
    for group in sorted(groups.values(), key=_group_order):
        if has_required_affinity(group[0]):
            with_affinity.append(group)
        else:
            yield from scheduling.assign(group)
            yield from scheduling.explain(group)
    while with_affinity:
        before = sum(map(len, with_affinity))
        for group in with_affinity:
            yield from scheduling.assign(group)
        with_affinity = [group for group in with_affinity if group]
        if sum(map(len, with_affinity)) == before:
            break
    for unplaced in with_affinity:
        yield from scheduling.explain(unplaced)


def is_pending(task: Task) -> bool:
    """Return whether a task is PENDING and still occupies its slot."""
    return task.status.state == TASK_STATE_PENDING and occupies_slot(task)


def _groups(tasks: Iterable[Task]) -> dict[tuple[object, ...], Group]:
    groups: dict[tuple[object, ...], Group] = {}
    for task in tasks:
        if is_pending(task):
            groups.setdefault(_group_key(task), deque()).append(task)
    return groups


def _group_order(group: Group) -> tuple[int, bool]:
    return -group[0].spec.priority, not group[0].last_node_id


def _accepts(
    info: NodeInfo, task: Task, requirements: TaskRequirements, *, is_last_resort: bool
) -> bool:
    filters = FILTERS
    if can_restart_tasks(info.node):
        must_return = is_last_resort or task.previous.state == TASK_STATE_REJECTED
        if task.resumes_on_node and task.bound_by:
            filters = USAGE_FILTERS
        elif (
            must_return
            and info.id == task.last_node_id
            and (is_active(info.node) or _awaits_tasks(info))
        ):
            filters = RESTART_FILTERS
    return pass_all(applicable_filters(filters, requirements), requirements, info)


def _awaits_tasks(info: NodeInfo) -> bool:
    """Return whether a node's tasks return to it after its planned reboot, even if it is paused."""
    return is_rebooting(info.node) and not is_drained(info.node)


def _preferred_node_id(task: Task) -> str:
    return next(iter(task.preferred_node_ids), task.predecessor_node_id)


def _awaits_predecessor(info: NodeInfo, task: Task, requirements: TaskRequirements) -> bool:
    """Return whether a stop-first task may fit on its node once its predecessor has terminated."""
    if not (task.stop_first and task.service_id in info.stopping) or follows_kubernetes_rules(
        task.spec
    ):
        return False
    return pass_all(applicable_filters(NODE_FILTERS, requirements), requirements, info)


def _group_key(task: Task) -> tuple[object, ...]:
    """Return a key that is equal for tasks that can be placed as one group."""
    if not task.service_id:
        return (task.id,)
    ports = host_ports(task.ports) if task.ports else None
    constraints = tuple(task.volume_constraints) if task.volume_constraints else None
    pulled = tuple(task.image_node_ids) if task.image_node_ids else None
    version = (task.service_id, task.spec_version)
    return (
        version,
        task.node_id,
        task.bound_by,
        ports,
        constraints,
        pulled,
        bool(task.loopback_ports),
        bool(task.image_platforms),
        task.needs_snapshots,
        task.needs_policies,
        bool(task.last_node_id),
    )


class FeasibilityCache:
    """Caches the nodes that pass the node filters, for each distinct set of requirements."""

    def __init__(self, nodes: Iterable[NodeInfo]) -> None:
        self._nodes = list(nodes)
        self._cache: dict[tuple[object, ...], frozenset[str]] = {}

    def feasible_nodes(self, requirements: TaskRequirements) -> frozenset[str]:
        """Return the ids of the nodes that pass every node filter."""
        key = (
            requirements.constraints,
            requirements.tolerated,
            requirements.platforms,
            requirements.plugins,
            requirements.priority,
            bool(requirements.pod_security),
            requirements.capabilities,
            requirements.binds,
            requirements.image_platforms,
            requirements.needs_snapshots,
            requirements.needs_policies,
        )
        if key not in self._cache:
            filters = applicable_filters(NODE_FILTERS, requirements)
            self._cache[key] = frozenset(
                info.id for info in self._nodes if pass_all(filters, requirements, info)
            )
        return self._cache[key]


class _SchedulingPass:
    """The state of one scheduling decision."""

    def __init__(
        self,
        node_infos: Mapping[str, NodeInfo],
        context: SchedulingContext,
        feasibility: FeasibilityCache,
        on_unschedulable: Callable[[Iterable[Task], Obstacle], None],
    ) -> None:
        self._on_unschedulable = on_unschedulable
        self._node_infos = node_infos
        self._strategy = context.strategy
        self._feasibility = feasibility
        self._domains = TopologyIndex(node_infos.values(), context.services)
        self._colocation = Colocation(context.stacks, node_infos)
        self._layouts: dict[tuple[str, ...], Layout] = {}
        self._reasons: dict[TaskRequirements, str] = {}
        """The pending reasons of the requirements that have failed since the last assignment."""

    def assign(self, group: Group) -> Iterator[AssignTask]:
        """Yield assignments for as many tasks of the group as fit. The rest stay in the group."""
        if not group:
            return
        requirements = self._requirements(group[0])
        if group[0].last_node_id and not group[0].bound_by:
            yield from self._assign_after_reboot(group, requirements)
        if group and not group[0].node_id:
            yield from self._assign_anywhere(group, requirements)
        if group and (group[0].node_id or group[0].last_node_id):
            yield from self._assign_preselected(group, requirements, is_last_resort=True)

    def _assign_after_reboot(
        self, group: Group, requirements: TaskRequirements
    ) -> Iterator[AssignTask]:
        """A task that has stayed for a planned reboot waits for that node, where its data is."""
        for _ in range(len(group)):
            task = group.popleft()
            info = self._node_infos.get(task.last_node_id)
            if info is None or not _awaits_tasks(info):
                group.append(task)
            elif _accepts(info, task, requirements, is_last_resort=True):
                yield self._assign(task, footprint_of(task), info, requirements)
            else:
                self._on_unschedulable((task,), Obstacle.CAPACITY)

    def _assign_anywhere(
        self, group: Group, requirements: TaskRequirements
    ) -> Iterator[AssignTask]:
        if self._reasons and _shared(requirements) in self._reasons:
            return
        if any(map(_preferred_node_id, group)):
            yield from self._assign_preselected(group, requirements, is_last_resort=False)
            if not group:
                return
        filters = applicable_filters(USAGE_FILTERS, requirements)
        has_capacity = partial(pass_all, filters, requirements)
        first, feasible = group[0], self._feasibility.feasible_nodes(requirements)
        footprint = footprint_of(first)

        def tree_of(node_ids: frozenset[str]) -> Branch:
            rank = Ranking(first, self._strategy, requirements.topology)
            rules = SelectionRules(rank, node_ids, has_capacity)
            return Branch(rules, self._layout(first.spec.placement.spread))

        if stack := self._colocation.stack_of(first.service_id):
            near = self._near_stack(first, stack, feasible, tree_of)
            info = next(
                (x for x in near if has_capacity(x) or _awaits_predecessor(x, first, requirements)),
                None,
            )
            if info and has_capacity(info):
                stack.add(first.service_id, info.id)
                yield self._assign(group.popleft(), footprint, info, requirements)
            elif info:
                self._on_unschedulable((group.popleft(),), Obstacle.CAPACITY)
        for node_ids in self._candidates(first, feasible) if group else ():
            tree = tree_of(node_ids)
            while group and (info := tree.take()) is not None:
                yield self._assign(group.popleft(), footprint, info, requirements)

    def _near_stack(
        self,
        task: Task,
        stack: ColocatedStack,
        feasible: frozenset[str],
        tree_of: Callable[[frozenset[str]], Branch],
    ) -> Iterator[NodeInfo]:
        """Yield the nodes of a task's stack that it may use, and then the best new one."""
        allowed = next(filter(None, self._candidates(task, feasible)), feasible)
        for key in (preferred := stack.preferred(task.service_id)):
            if key in allowed and stack.accepts(task, self._node_infos[key]):
                yield self._node_infos[key]
        if task.service_id in stack.singles or not preferred:
            others = allowed.difference(preferred) if preferred else allowed
            info = tree_of(stack.suitable(others, task.service_id)).take()
            if info and stack.accepts(task, info):
                yield info

    def _candidates(self, task: Task, feasible: frozenset[str]) -> Iterator[frozenset[str]]:
        """Yield sets of feasible nodes to try in turn."""
        tiers = [feasible]
        if task.loopback_ports:  # the other nodes can run the task, but do not publish them
            nodes = (self._node_infos[node_id].node for node_id in feasible)
            tiers.insert(0, frozenset(n.id for n in nodes if not node_conflict(n)))
        for tier in tiers:
            if with_images := tier.intersection(task.image_node_ids):
                yield with_images
            yield tier

    def _assign_preselected(
        self, group: Group, requirements: TaskRequirements, *, is_last_resort: bool
    ) -> Iterator[AssignTask]:
        for _ in range(len(group)):
            task = group.popleft()
            own = task.node_id or task.last_node_id
            info = self._node_infos.get(own if is_last_resort else _preferred_node_id(task))
            if info is not None and _accepts(
                info, task, requirements, is_last_resort=is_last_resort
            ):
                yield self._assign(task, footprint_of(task), info, requirements)
            elif info is not None and _awaits_predecessor(info, task, requirements):
                self._on_unschedulable((task,), Obstacle.CAPACITY)
            else:
                group.append(task)

    def _assign(
        self, task: Task, footprint: TaskFootprint, info: NodeInfo, requirements: TaskRequirements
    ) -> AssignTask:
        info.add_footprint(footprint)
        requirements.topology.add(info, footprint)
        self._reasons.clear()
        return AssignTask(task.id, info.id)

    def _layout(self, preferences: Sequence[str]) -> Layout:
        keys = tuple(preferences)
        if keys not in self._layouts:
            self._layouts[keys] = Layout(keys, list(self._node_infos.values()))
        return self._layouts[keys]

    def explain(self, unplaced: Sequence[Task]) -> Iterator[SetPendingReason]:
        """Yield the pending reason for the unplaced tasks of a group."""
        if not unplaced:
            return
        requirements = self._requirements(unplaced[0])
        reason = self._reason(unplaced[0], requirements)
        self._on_unschedulable(unplaced, self._obstacle(unplaced[0], requirements))
        for task in unplaced:
            if task.pending_reason != reason or task.pending_cause:  # a 0.4 leader can leave one
                yield SetPendingReason(task.id, reason)

    def _reason(self, first: Task, requirements: TaskRequirements) -> str:
        info = self._node_infos.get(first.node_id)
        if first.bound_by:
            return volume_bound_reason(requirements, first, info)
        if info is not None:
            return pending_reason(requirements, [info])
        if first.node_id:
            return f"its node {first.node_id} is not in the swarm"
        shared = _shared(requirements)
        if shared is None:
            return pending_reason(requirements, self._node_infos.values())
        if shared not in self._reasons:
            self._reasons[shared] = pending_reason(requirements, self._node_infos.values())
        return self._reasons[shared]

    def _obstacle(self, first: Task, requirements: TaskRequirements) -> Obstacle:
        has_own_node = first.node_id or first.last_node_id
        if not has_own_node and not self._feasibility.feasible_nodes(requirements):
            return Obstacle.NODES
        if requirements.skews or has_required_affinity(first):
            return Obstacle.PLACEMENTS
        return Obstacle.CAPACITY

    def _requirements(self, first: Task) -> TaskRequirements:
        requirements = TaskRequirements.of(first)
        # Only topology spread needs the feasible nodes. Skipping them otherwise avoids a scan of
        # all nodes for each global task.
        known = (
            {first.node_id}
            if first.node_id or not requirements.skews
            else self._feasibility.feasible_nodes(requirements)
        )
        return requirements.with_topology(
            self._domains, (info for node_id, info in self._node_infos.items() if node_id in known)
        )


def _shared(requirements: TaskRequirements) -> TaskRequirements | None:
    """Return the requirements without their service, or None if a filter depends on the service."""
    topology = requirements.topology
    if requirements.max_replicas_per_node or topology.anti_affinities:
        return None
    return replace(requirements, service_id="") if topology.is_unconstrained else None


def has_required_affinity(task: Task) -> bool:
    """Return whether a task has a required affinity, and so depends on where others are placed."""
    return any(not term.weight for term in task.spec.placement.affinity)
