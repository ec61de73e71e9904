"""Moves a bound plain volume when its tasks have to leave its node, or cannot start there.

    node drained, constraint changed ── move (move.py) ── tasks start on the target ── update
                                         └── impossible or failed: they keep running, with an error

The move is what takes the tasks away. Until it has switched, they are not evicted
(orchestrator/eviction.py) and their service is not updated (`delays_update`). While the node is
down nothing can be copied, so the tasks wait for it.

A volume also moves if an update does not fit on its node (update/fit.py), and to the node of
another one if a task needs both. A pause or a no-schedule taint stops no running task, so a new
task that shares its volume waits.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, field
from typing import Final

from swarmpy.core.model.actions import Action
from swarmpy.core.model.node import is_closed_for_reboot, is_down, is_drained, is_ready
from swarmpy.core.model.service import (
    awaits_dependencies,
    is_current_version,
    is_job_finished,
    update_pause_reason,
)
from swarmpy.core.model.task import has_node, is_live, is_unschedulable, occupies_slot
from swarmpy.core.model.volumes import (
    follows_tasks,
    is_before_switch,
    is_moving,
    mounted_volumes,
    volume_uses,
)
from swarmpy.core.orchestrator.eviction import eviction_reason, is_eligible_node
from swarmpy.core.scheduler.colocation import Colocation
from swarmpy.core.scheduler.taint import blocking_taints, taint_eviction, toleration_rules
from swarmpy.core.storage.volumes.move import begin
from swarmpy.core.storage.volumes.move_plan import (
    ClusterState,
    MovePlan,
    fits_on_source,
    mounts,
    plan_move,
    tasks_with,
)
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.errors import InUse, SwarmPyError, WrongState
from swarmpy.pb.objects_pb2 import Node, Service, Volume
from swarmpy.pb.types_pb2 import AVAILABILITY_PAUSE
from swarmpy.pb.volume_move_pb2 import MOVE_KIND_CONVERSION, MOVE_PHASE_CANCELLED, MOVE_PHASE_FAILED

RETRY_MS: Final = 300_000
"""The pause after a move has failed or was cancelled. An attempt can stop the tasks briefly."""
SCHEDULER_WAIT_MS: Final = 5000


@dataclass(frozen=True, slots=True)
class Relocation:
    """What to do about a volume that may have to move."""

    actions: Sequence[Action] = ()
    errors: dict[str, str] = field(default_factory=dict)
    """Service id -> why the volume cannot move, although the service has to."""
    requeue_at_ms: int | None = None


def relocate(
    volume: Volume,
    users: Sequence[Service],
    targets: Iterable[Node],
    state: ClusterState,
    new_id: Callable[[], str],
) -> Relocation | None:
    """Return the next step for a volume, or None if it stays until it or its users change.

    `users` are the services that mount it, and `targets` the nodes that can receive a volume.
    """
    node = state.nodes.get(owner_id(volume))
    is_movable = follows_tasks(volume) and not (volume.removing or volume.missing)
    is_readable = node is not None and is_ready(node) and not node.status.engine_silence
    if node is None or not (is_movable and is_readable) or is_moving(volume):
        return None
    if is_closed_for_reboot(node) and not is_drained(node):
        return Relocation()
    causes = {item.id: cause for item in users if (cause := _cause(item, node, state))}
    blocked = [item for item in users if item.rollout.unplaceable and not update_pause_reason(item)]
    if blocked and not causes and not fits_on_source(volume, state):
        causes = {item.id: "has no room for the new version" for item in blocked}
    if not causes and (others := _needed_with(volume, users, state)):
        if any(map(is_moving, others)):
            return Relocation()
        targets = [item for item in targets if item.id in map(owner_id, others)]
    elif not causes and not _is_needed_elsewhere(volume, users, node, state):
        expiry_ms = _next_taint_expiry_ms(users, node)
        is_waiting = _has_unschedulable_task(users, state)
        return Relocation(requeue_at_ms=expiry_ms) if expiry_ms or is_waiting else None
    return _attempt(volume, node, causes, targets, state, new_id)


def _attempt(
    volume: Volume,
    node: Node,
    causes: dict[str, str],
    targets: Iterable[Node],
    state: ClusterState,
    new_id: Callable[[], str],
) -> Relocation:
    """Begin a move, or return why that is not possible now."""
    if _awaits_scheduler(causes, state):
        return Relocation(requeue_at_ms=state.now_ms + SCHEDULER_WAIT_MS)
    retry_at_ms = _retry_at_ms(volume)
    if state.now_ms < retry_at_ms:
        error = f"{volume.move.error}; it is tried again after {RETRY_MS // 60_000} minutes"
        return Relocation(errors=_errors(causes, node, error, state), requeue_at_ms=retry_at_ms)
    try:
        plan = plan_relocation(volume, [other for other in targets if other.id != node.id], state)
    except InUse:
        return Relocation()  # a backup or a restore ends by itself
    except SwarmPyError as error:
        return Relocation(errors=_errors(causes, node, f"{error.message} ({error.remedy})", state))
    return Relocation(begin(plan, new_id(), state)[1])


def _awaits_scheduler(service_ids: Iterable[str], state: ClusterState) -> bool:
    """Return whether the scheduler may be choosing the next node of their stack right now."""
    stacks = filter(None, map(Colocation(state.context.stacks, {}).stack_of, service_ids))
    tasks = (task for stack in stacks for key in stack.members for task in state.tasks_of(key))
    new = (task for task in tasks if abs(state.now_ms - task.created_at_ms) < SCHEDULER_WAIT_MS)
    return any(occupies_slot(task) and not (task.node_id or task.pending_reason) for task in new)


def delays_update(service: Service, volume: Volume, node: Node | None) -> bool:
    """Return whether an update waits for a move of one of its volumes, which is on `node`."""
    if not follows_tasks(volume) or volume.missing or node is None or is_down(node):
        return False
    return is_before_switch(volume.move) or not is_eligible_node(service.spec.task, node)


def joins(volume: Volume, other: Volume) -> bool:
    """Return whether a volume moves to the node of other data that the same task needs.

    If both can move, the leader first tries the one whose name sorts first.
    """
    is_first = not follows_tasks(other) or volume.spec.name < other.spec.name
    return follows_tasks(volume) and is_first and owner_id(volume) not in {"", owner_id(other)}


def _cause(service: Service, node: Node, state: ClusterState) -> str:
    """Return why a service has to leave a node, as a phrase about the node, or ""."""
    tasks = list(filter(occupies_slot, state.tasks_of(service.id)))
    outdated = [task for task in tasks if not is_current_version(service, task)]
    is_updating = not (update_pause_reason(service) or awaits_dependencies(service))
    spec = service.spec.task if is_updating or not outdated else outdated[0].spec
    if (not tasks or (is_job_finished(service) and not outdated)) and not is_drained(node):
        return ""
    if reason := eviction_reason(spec, node, state.now_ms):
        return reason
    is_closed = outdated and is_updating and not is_eligible_node(spec, node)
    return "accepts no new task of the service" if is_closed else ""


def _needed_with(volume: Volume, users: Iterable[Service], state: ClusterState) -> list[Volume]:
    """Return the volumes on other nodes that a waiting task mounts together with this one."""
    tasks = (task for service in users for task in state.tasks_of(service.id))
    waiting = (task for task in tasks if occupies_slot(task) and not has_node(task))
    return [
        use.volume
        for task in waiting
        if mounts(task, volume, state)
        for use in volume_uses(task, state.find_volume)
        if use.volume is not None and use.node_id not in {"", owner_id(volume)}
    ]


def _is_needed_elsewhere(
    volume: Volume, users: Sequence[Service], node: Node, state: ClusterState
) -> bool:
    """Return whether a task cannot start on the node, or a cron job's next run could not."""
    if is_drained(node):
        return any(
            volume.spec.name in mounted_volumes(row.spec.job.task) for row in state.cron_jobs
        )
    return _has_unschedulable_task(users, state) and not (
        _keeps_running_tasks(volume, node, state) or fits_on_source(volume, state)
    )


def _keeps_running_tasks(volume: Volume, node: Node, state: ClusterState) -> bool:
    """Return whether a move would stop tasks only because the node is closed to new ones."""
    tasks = list(filter(is_live, tasks_with([volume], state)))
    rules = (toleration_rules(task.spec.placement) for task in tasks if not has_node(task))
    is_tainted = any(blocking_taints(tolerated, node) for tolerated in rules)
    is_closed = node.spec.availability == AVAILABILITY_PAUSE or is_tainted
    return is_closed and any(map(has_node, tasks))


def _has_unschedulable_task(users: Iterable[Service], state: ClusterState) -> bool:
    tasks = (task for service in users for task in state.tasks_of(service.id))
    return any(task.bound_by and is_unschedulable(task) for task in tasks)


def _next_taint_expiry_ms(users: Iterable[Service], node: Node) -> int | None:
    rules = (toleration_rules(item.spec.task.placement) for item in users if node.spec.taints)
    expiries = (taint_eviction(tolerated, node) for tolerated in rules)
    return min((expiry[0] for expiry in expiries if expiry is not None), default=None)


def _retry_at_ms(volume: Volume) -> int:
    move = volume.move
    has_failed = move.phase in {MOVE_PHASE_FAILED, MOVE_PHASE_CANCELLED} and not move.switched_at_ms
    is_delayed = has_failed and move.kind != MOVE_KIND_CONVERSION
    return move.progressed_at_ms + RETRY_MS if is_delayed else 0


def plan_relocation(volume: Volume, targets: Sequence[Node], state: ClusterState) -> MovePlan:
    """Plan the move, to another node than that of a failed attempt if there is one."""
    failed_id = volume.move.target_node_id if _retry_at_ms(volume) else ""
    try:
        others = [node for node in targets if node.id != failed_id]
        plan = plan_move(volume, others, state, force=True)
    except SwarmPyError:
        if not failed_id:
            raise
        plan = plan_move(volume, targets, state, force=True)
    for other in plan.volumes:
        if not follows_tasks(other):
            raise WrongState(
                f"volume {volume.spec.name} can only move together with {other.spec.name}, which "
                "is pinned",
                remedy=f"swarmpy volume move {other.spec.name} NODE",
            )
    return plan


def _errors(causes: dict[str, str], node: Node, error: str, state: ClusterState) -> dict[str, str]:
    name = state.name_of(node.id)
    return {key: f"node {name} {cause}, but {error}" for key, cause in causes.items()}
