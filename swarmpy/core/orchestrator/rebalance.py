"""Rebalancing: finds tasks to move after nodes have joined or recovered.

A task moves only if that improves the balance on the first criterion that distinguishes the two
nodes: the service's spread keys in order, then the service's tasks per node, then all tasks per
node. Balanced means that the counts differ by at most one, so a completed plan leaves nothing for
the next one to move.

These tasks never move: those of binpacked services or services being updated, those with a
required affinity or with volumes, and those that their service mode ties to a node. The only
task of a colocated service moves only to the node of its stack, and with its data only on request.

Only `spread_displaced` runs by default. It undoes the effect of a node's failure.
"""

from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import islice

from swarmpy.core.model.actions import (
    MAX_ACTIONS_PER_DECISION,
    Action,
    AssignTask,
    Decision,
    Evict,
    KeepOnNode,
    SetDesiredState,
    earliest,
)
from swarmpy.core.model.events import service_event, task_name
from swarmpy.core.model.node import can_replace_tasks, is_schedulable, reboot_phase
from swarmpy.core.model.service import (
    REPLICATED,
    SETTLED_ROLLOUT_STATES,
    has_unfinished_update,
    mode_of,
    phase,
    spreads_after_failure,
)
from swarmpy.core.model.slots import Slot, occupied_slots
from swarmpy.core.model.task import (
    is_available,
    is_live,
    is_serving,
    is_terminated,
    is_unschedulable,
    occupies_slot,
    should_run,
)
from swarmpy.core.model.volumes import volumes_empty_elsewhere
from swarmpy.core.orchestrator.eviction import has_data, surge_deadline_ms, surge_replacements
from swarmpy.core.scheduler.colocation import ColocatedStack, Colocation
from swarmpy.core.scheduler.constraint import value_of
from swarmpy.core.scheduler.context import SchedulingContext
from swarmpy.core.scheduler.node_info import NodeInfo, build_node_infos, host_ports
from swarmpy.core.scheduler.place import has_required_affinity, place
from swarmpy.core.storage.model import keeps_data_on_node
from swarmpy.core.storage.volumes.move_plan import ClusterState, MovePlan, tasks_with
from swarmpy.core.storage.volumes.relocation import plan_relocation
from swarmpy.errors import SwarmPyError
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import PLACEMENT_STRATEGY_BINPACK, TASK_STATE_PENDING, TASK_STATE_REMOVE

REBALANCE_REASON = "is being rebalanced"
STABLE_AFTER_MS = 5 * 60_000
"""How long a node must have been up before displaced replicas move to it."""
RECHECK_MS = 10_000


@dataclass(frozen=True, slots=True)
class Move:
    """A task and the node that it should move to."""

    task: Task
    to_node_id: str


def plan_rebalance(
    nodes: Iterable[Node],
    tasks: Iterable[Task],
    context: SchedulingContext,
    now_ms: int,
    only: Callable[[Task], bool] | None = None,
) -> Iterator[Move]:
    """Yield moves, most unbalanced service first. Each assumes that the earlier ones are done.

    `only` limits them to the tasks that it accepts.
    """
    all_tasks = list(tasks)
    if any(_is_being_evicted(task) for task in all_tasks):
        return
    node_infos = build_node_infos(nodes, all_tasks, now_ms)
    colocation = Colocation(context.stacks, node_infos)
    by_service: dict[str, list[Task]] = {}
    for task in all_tasks:
        if is_serving(task) and task.node_id in node_infos and (only is None or only(task)):
            by_service.setdefault(task.service_id, []).append(task)
    for service_id, own in sorted(
        by_service.items(), key=lambda pair: (-_max_per_node(pair[1]), pair[0])
    ):
        service = context.services.get(service_id)
        if service is None or not _is_spread(service, context):
            continue
        stack, task = colocation.stack_of(service_id), own[0]
        if stack is None or service_id not in stack.singles:
            yield from _balance_service(own, node_infos, context)
        elif not (_is_tied(task) or task.loopback_ports or host_ports(task.ports)):
            for node_id in set(stack.preferred(service_id)[:1]) - {task.node_id}:
                yield from filter(None, [_move(task, node_infos, context, only_to=node_id)])


def plan_data_moves(state: ClusterState) -> Iterator[tuple[MovePlan, Sequence[Task]]]:
    """Yield the moves that bring all data of each colocated stack to one node, with their tasks."""
    infos = build_node_infos(state.nodes.values(), state.tasks, state.now_ms)
    stacks = map(Colocation(state.context.stacks, infos).stack_of, state.services)
    for stack in filter(None, dict.fromkeys(stacks)):
        for key in stack.node_ids:
            with suppress(SwarmPyError):
                rows = (row for _, row in stack.data if key not in row.node_ids)
                plans = (plan_relocation(row, [state.nodes[key]], state) for row in rows)
                unique = {min(row.id for row in one.volumes): one for one in plans}
                found = [(one, tasks_with(one.volumes, state)) for one in unique.values()]
                if all(_may_join(x, stack, infos[key], state) for _, own in found for x in own):
                    yield from (one for one in found if one[1])
                    break


def _may_join(task: Task, stack: ColocatedStack, info: NodeInfo, state: ClusterState) -> bool:
    """A move stops its tasks whatever their disruption budgets, and leaves per-node volumes."""
    service = stack.singles.get(task.service_id)
    if (
        service is None
        or service.spec.disruption.ByteSize()
        or not _is_spread(service, state.context)
    ):
        return False
    is_near_proxy = stack.preferred(service.id)[:1] in ([info.id], stack.node_ids[:1])
    is_tied = (
        task.loopback_ports
        or host_ports(task.ports)
        or volumes_empty_elsewhere(state.volumes, [task])
    )
    return is_near_proxy and stack.accepts(task, info) and not is_tied


def _is_being_evicted(task: Task) -> bool:
    return task.HasField("eviction") and is_live(task) and occupies_slot(task)


def _max_per_node(tasks: Sequence[Task]) -> int:
    return max(Counter(task.node_id for task in tasks).values())


def _is_spread(service: Service, context: SchedulingContext) -> bool:
    placement = service.spec.task.placement
    packs = (placement.strategy or context.strategy) == PLACEMENT_STRATEGY_BINPACK
    is_settled = (
        not (service.removing or service.orphaned)
        and service.rollout.state in SETTLED_ROLLOUT_STATES
    )
    return mode_of(service) == REPLICATED and not packs and is_settled


def _balance_service(
    own: Sequence[Task], node_infos: Mapping[str, NodeInfo], context: SchedulingContext
) -> Iterator[Move]:
    """Yield moves for one service until no move improves its balance."""
    staying = {task.id: task for task in own if not _is_tied(task)}
    while staying:
        crowded = max(staying.values(), key=lambda task: _crowding(task, node_infos))
        move = _move(crowded, node_infos, context)
        if move is None:
            return
        del staying[crowded.id]
        yield move


def _is_tied(task: Task) -> bool:
    """Return whether a required affinity or a volume ties the task to its node."""
    return has_required_affinity(task) or keeps_data_on_node(task)


def _crowding(task: Task, node_infos: Mapping[str, NodeInfo]) -> tuple[int, ...]:
    """Return a sort key that is highest for the task in the most crowded location."""
    source = node_infos[task.node_id]
    values = (_count(task, key, value_of(key, source.node), node_infos) for key in _keys(task))
    return (*values, source.by_service.get(task.service_id, 0), source.tasks, task.slot)


def _move(
    task: Task, node_infos: Mapping[str, NodeInfo], context: SchedulingContext, only_to: str = ""
) -> Move | None:
    """Return a better node for the task, if any, and update the node infos as if it had moved."""
    source = node_infos[task.node_id]
    source.remove(task)
    pending = _as_pending(task)
    if only_to or task.displaced_from_node_id:  # its replacement has neither
        pending.predecessor_node_id, pending.image_node_ids[:] = "", []
    placed = next(place([pending], node_infos, context), None)
    if isinstance(placed, AssignTask):
        target = node_infos[placed.node_id]
        if (
            is_schedulable(source.node)
            and target is not source
            and only_to in {"", target.id}
            and (only_to or _improves_balance(task, source, target, node_infos))
        ):
            return Move(task, target.id)
        target.remove(_as_pending(task))
    source.add(task)
    return None


def _as_pending(task: Task) -> Task:
    pending = Task()
    pending.CopyFrom(task)
    pending.node_id = ""
    pending.status.state = TASK_STATE_PENDING
    return pending


def _improves_balance(
    task: Task, source: NodeInfo, target: NodeInfo, node_infos: Mapping[str, NodeInfo]
) -> bool:
    """Return whether the move improves the balance. The task is already counted at the target.

    It does if the target, with the task, has no more tasks than the source has without it.
    """
    for key in _keys(task):
        from_value, to_value = value_of(key, source.node), value_of(key, target.node)
        if from_value != to_value:
            source_count = _count(task, key, from_value, node_infos)
            target_count = _count(task, key, to_value, node_infos)
            if source_count != target_count - 1:
                return source_count >= target_count
    source_count, target_count = (
        info.by_service.get(task.service_id, 0) for info in (source, target)
    )
    if source_count != target_count - 1:
        return source_count >= target_count
    return source.tasks >= target.tasks


def _keys(task: Task) -> list[str]:
    """Return the service's spread keys, most significant first."""
    placement = task.spec.placement
    return [*placement.spread, *(rule.topology_key for rule in placement.topology_spread)]


def _count(task: Task, key: str, value: str, node_infos: Mapping[str, NodeInfo]) -> int:
    return sum(
        source.by_service.get(task.service_id, 0)
        for source in node_infos.values()
        if value_of(key, source.node) == value
    )


def first_moves(moves: Iterable[Move], limit: int) -> list[Move]:
    """Return the first moves up to the limit, without computing the rest of the plan."""
    return list(islice(moves, limit))


def spread_displaced(
    nodes: Mapping[str, Node], tasks: Iterable[Task], context: SchedulingContext, now_ms: int
) -> Decision:
    """Return the next step that spreads the replicas which the failure of a node has gathered.

    Once that node is stable again, each displaced task either moves or stays for good. One moves at
    a time, and its replacement starts first. The caller must decide again when a node is removed,
    or `can_replace_tasks` changes for it.
    """
    all_tasks = list(tasks)
    displaced = [task for task in all_tasks if task.displaced_from_node_id and should_run(task)]
    due: dict[str, list[Task]] = {}
    requeue_at_ms = None
    for task in displaced:
        node = nodes.get(task.displaced_from_node_id)
        due_ms = now_ms if node is None or task.eviction.starts_first else _stable_at_ms(node)
        if due_ms is not None and due_ms <= now_ms:
            due.setdefault(task.service_id, []).append(task)
            due_ms = now_ms + RECHECK_MS
        requeue_at_ms = earliest(requeue_at_ms, due_ms)
    if not due or any(map(reboot_phase, nodes.values())):
        return Decision(requeue_at_ms=requeue_at_ms)
    is_busy = any(map(_is_being_evicted, all_tasks))
    for service in filter(None, map(context.services.get, sorted(due))):
        slots = occupied_slots(context.stacks.tasks_of(service.id)).values()
        actions = _cancel_failed_move(service, slots, now_ms)
        if not (actions or is_busy) and _is_steady(service, slots):
            actions = _move_or_keep(due[service.id], nodes, all_tasks, context, now_ms)
        if actions:
            return Decision(actions, requeue_at_ms=now_ms)
    return Decision(requeue_at_ms=requeue_at_ms)


def _stable_at_ms(node: Node) -> int | None:
    return node.status.since_ms + STABLE_AFTER_MS if can_replace_tasks(node) else None


def _is_steady(service: Service, slots: Iterable[Slot]) -> bool:
    if not phase(service).is_active or has_unfinished_update(service):
        return False
    return all(is_available(task) for slot in slots for task in slot.holders if should_run(task))


def _move_or_keep(
    displaced: Sequence[Task],
    nodes: Mapping[str, Node],
    tasks: Sequence[Task],
    context: SchedulingContext,
    now_ms: int,
) -> tuple[Action, ...]:
    """Move one of a service's displaced tasks if that evens out its replicas, or else keep all."""
    service = context.services[displaced[0].service_id]
    replicas = Counter(x.node_id for x in context.stacks.tasks_of(service.id) if is_serving(x))
    movable = {x.id for x in displaced if replicas[x.node_id] > 1 and not has_data(service, x)}
    move = None
    if movable and spreads_after_failure(service):
        moves = plan_rebalance(nodes.values(), tasks, context, now_ms, lambda x: x.id in movable)
        move = next(moves, None)
    if move is None or replicas[move.task.node_id] - replicas[move.to_node_id] < 2:
        return tuple(KeepOnNode(task.id) for task in displaced[:MAX_ACTIONS_PER_DECISION])
    stable_at_ms = _stable_at_ms(nodes[move.to_node_id])
    if stable_at_ms is None or now_ms < stable_at_ms:
        return ()
    return (Evict(move.task.id, REBALANCE_REASON, starts_first=True),)


def _cancel_failed_move(
    service: Service, slots: Collection[Slot], now_ms: int
) -> tuple[Action, ...]:
    """If the replacement of a displaced task fails or is late, none of the service's moves."""
    for slot in slots:
        task = slot.holders[0]
        if not (task.displaced_from_node_id and task.eviction.starts_first):
            continue
        replacements = surge_replacements(slot, task)
        if not replacements or any(map(is_serving, replacements)):
            continue
        is_late = surge_deadline_ms(service, replacements) <= now_ms
        if is_late or any(is_terminated(x) or is_unschedulable(x) for x in replacements):
            message = f"{task_name(task)} stays on its node: its replacement did not become ready"
            holders = (holder for one in slots for holder in one.holders)
            return (
                *(KeepOnNode(one.id) for one in holders if one.displaced_from_node_id),
                *(SetDesiredState(one.id, TASK_STATE_REMOVE) for one in replacements),
                service_event(service, "RebalanceCancelled", message, warning=True),
            )
    return ()
