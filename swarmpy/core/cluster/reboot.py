"""Decides what leaves a node before its planned reboot, and when each phase is complete.

The forecast and the steps use the same plan. `Node.reboot` closes the node to new tasks without a
change of its availability, so nothing has to be undone if the command is interrupted.
"""

from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass, field

from swarmpy.core.model.actions import Action, AssignTask, Evict
from swarmpy.core.model.binds import delivered_mounts
from swarmpy.core.model.events import task_name
from swarmpy.core.model.service import has_orphaned_pods, is_bare, is_job
from swarmpy.core.model.task import is_being_stopped, is_live, is_serving, is_up, should_run
from swarmpy.core.model.volumes import is_bound, is_moving
from swarmpy.core.orchestrator.rebalance import REBALANCE_REASON, plan_rebalance
from swarmpy.core.orchestrator.task_factory import successor
from swarmpy.core.scheduler.node_info import build_node_infos, host_ports
from swarmpy.core.scheduler.place import place
from swarmpy.core.storage.model import keeps_data_on_node
from swarmpy.core.storage.volumes.move import begin
from swarmpy.core.storage.volumes.move_plan import (
    ClusterState,
    MovePlan,
    plan_move,
    tasks_with,
    volumes_with,
)
from swarmpy.errors import InUse, SwarmPyError, WrongState
from swarmpy.pb.objects_pb2 import Node, Task, Volume
from swarmpy.pb.types_pb2 import RESTART_CONDITION_NONE, TASK_STATE_PENDING
from swarmpy.pb.volume_move_pb2 import MOVE_KIND_FAILOVER, MOVE_PHASE_CANCELLED, MOVE_PHASE_FAILED
from swarmpy.pb.what_if_pb2 import RebootForecast


@dataclass(frozen=True, slots=True)
class Step:
    waiting_for: Sequence[str] = ()
    """Empty if the phase is complete."""
    actions: Sequence[Action] = ()


@dataclass(slots=True)
class _Plan:
    moves: list[MovePlan] = field(default_factory=list)
    busy: list[Volume] = field(default_factory=list)
    """They move after the backup or move that is in progress."""
    leaving: list[Task] = field(default_factory=list)
    staying: list[tuple[Task, str]] = field(default_factory=list)
    """With the reason."""


def _plan(node: Node, state: ClusterState, *, move_volumes: bool) -> _Plan:
    plan, obstacles = _Plan(), dict[str, str]()
    others = [row for row in state.nodes.values() if row.id != node.id]
    carried: set[str] = set()
    delivered = {x.source for one in state.tasks_on(node.id) for x in delivered_mounts(one.spec)}
    small = {x.id for x in state.volumes if x.host_path.movable and x.host_path.path in delivered}
    for row in (row for row in state.volumes if is_bound(row) and node.id in row.node_ids):
        is_copied = move_volumes or (
            row.id in small and all(one.id in small for one in volumes_with(row, state))
        )
        targets = [one for one in others if is_copied or one.id == row.standby.node_id]
        if not targets or row.anonymous.optional or any(row in one.volumes for one in plan.moves):
            continue
        users = [task.id for task in tasks_with([row], state)]
        try:
            if users:
                plan.moves.append(plan_move(row, targets, state, is_takeover=not is_copied))
        except InUse:
            plan.busy.append(row)
        except SwarmPyError as error:
            obstacles.update(dict.fromkeys(users, error.message))
            continue
        carried.update(users)
    infos = build_node_infos(others, state.tasks, state.now_ms)
    for task in state.tasks_on(node.id):
        if task.id in carried or not (is_live(task) and should_run(task)):
            continue
        probe = successor(task)
        probe.id, probe.status.state = task.id, TASK_STATE_PENDING
        if reason := obstacles.get(task.id) or _tie(task, state):
            plan.staying.append((task, reason))
        elif isinstance(next(place([probe], infos, state.context), None), AssignTask):
            plan.leaving.append(task)
        else:
            plan.staying.append((task, "no other node can run it"))
    return plan


def _tie(task: Task, state: ClusterState) -> str:
    """Return why a task stays even if another node has room for it, or ""."""
    service = state.services.get(task.service_id)
    if service is None or is_job(service) or is_bare(service) or has_orphaned_pods(service):
        return "it is a job or a single task, which is interrupted"
    if not task.slot:
        return "it is a global service"
    if keeps_data_on_node(task):
        return "its data is on this node"
    has_port = task.loopback_ports or host_ports(task.ports)
    return "it publishes a port on this node" if has_port else ""


def forecast_reboot(node: Node, state: ClusterState, *, move_volumes: bool) -> RebootForecast:
    """Return what a reboot of the node would cost now."""
    plan = _plan(node, state, move_volumes=move_volumes)
    forecast = RebootForecast(moving=sorted({task.service_name for task in plan.leaving}))
    for move in plan.moves:
        forecast.volumes.add(
            names=sorted(row.spec.name for row in move.volumes),
            target=state.name_of(move.target_id),
            is_handover=move.kind == MOVE_KIND_FAILOVER,
        )
    for row in plan.busy:
        forecast.volumes.add(names=[row.spec.name], is_handover=bool(row.standby.node_id))
    stopped = {task.id for task, _ in plan.staying}
    for name, (task, reason) in sorted({one[0].service_name: one for one in plan.staying}.items()):
        rest = (one for one in state.tasks_of(task.service_id) if one.id not in stopped)
        forecast.staying.add(
            service=name,
            reason=reason,
            is_outage=not any(is_up(one, state.nodes.get(one.node_id)) for one in rest),
            is_final=task.spec.restart.condition == RESTART_CONDITION_NONE,
        )
    return forecast


def ready_tasks(node: Node, state: ClusterState) -> dict[str, int]:
    """Return the number of ready tasks, on any node, of each service that uses this one."""
    ids = {task.service_id for task in state.tasks_on(node.id) if is_live(task)}
    services = (row for row in map(state.services.get, ids) if row and not is_job(row))
    return {row.id: _count_ready(row.id, node, state) for row in services}


def has_working_standby(volume: Volume) -> bool:
    return bool(volume.standby.snapshot.id) and not volume.standby.error


def prepare(
    node: Node, state: ClusterState, new_id: Callable[[], str], *, move_volumes: bool
) -> Step:
    """Move the volumes, and then the stateless tasks, which may follow the data of their stack.

    Raises:
        WrongState: a move has failed or was cancelled.
    """
    for move in (row.move for row in state.volumes if row.move.source_node_id == node.id):
        has_failed = move.phase in {MOVE_PHASE_FAILED, MOVE_PHASE_CANCELLED}
        if has_failed and move.started_at_ms >= node.reboot.began_at_ms:
            raise WrongState(move.error, remedy=move.remedy)
    if waiting := list(_unsettled(node, state)):
        return Step(waiting)
    plan = _plan(node, state, move_volumes=move_volumes)
    if plan.moves:
        move, actions = begin(plan.moves[0], new_id(), state)
        return Step([_moving(name, move.target_hostname) for name in move.volume_names], actions)
    if plan.busy:
        return Step([f"the backup or restore of {row.spec.name}" for row in plan.busy])
    return _evict(plan.leaving, "is on a node that is about to reboot")


def restore(node: Node, state: ClusterState) -> Step:
    """Wait for the services and standbys, and then return replicas that improve the spread."""
    if waiting := list(_unsettled(node, state)):
        return Step(waiting)
    left, returning = +Counter(node.reboot.moved), []
    nodes = state.nodes.values()
    moves = plan_rebalance(
        nodes, state.tasks, state.context, state.now_ms, only=lambda task: task.service_id in left
    )
    for move in moves:
        if move.to_node_id == node.id and left[move.task.service_id]:
            left[move.task.service_id] -= 1
            returning.append(move.task)
    return _evict(returning, REBALANCE_REASON)


def _evict(tasks: Sequence[Task], reason: str) -> Step:
    evictions = [Evict(task.id, reason, starts_first=True) for task in tasks]
    return Step([_moving(task_name(task)) for task in tasks], evictions)


def _moving(name: str, target: str = "") -> str:
    return f"{name} to move" + (f" to {target}" if target else "")


def _unsettled(node: Node, state: ClusterState) -> Iterator[str]:
    """Yield the moves in progress, and the standbys and services that have not recovered."""
    for row in state.volumes:
        needs_standby = row.id in node.reboot.standby_volume_ids and row.spec.HasField("standby")
        if is_moving(row) and node.id in {row.move.source_node_id, row.move.target_node_id}:
            yield _moving(row.spec.name, row.move.target_hostname)
        elif needs_standby and not has_working_standby(row):
            yield f"the standby of {row.spec.name}"
    for service_id, before in sorted(node.reboot.ready.items()):
        tasks = list(state.tasks_of(service_id))
        for task in tasks:
            if task.eviction.starts_first and is_live(task) and should_run(task):
                yield _moving(task_name(task))
            elif task.node_id == node.id and is_being_stopped(task):
                yield f"{task_name(task)} to stop"
        if _count_ready(service_id, node, state) < min(before, sum(map(should_run, tasks))):
            yield f"{tasks[0].service_name} to be ready"


def _count_ready(service_id: str, node: Node, state: ClusterState) -> int:
    """A status from before the reboot does not count."""
    return sum(
        is_serving(task) and task.version > node.reboot.task_version
        if task.node_id == node.id
        else is_up(task, state.nodes.get(task.node_id))
        for task in state.tasks_of(service_id)
    )
