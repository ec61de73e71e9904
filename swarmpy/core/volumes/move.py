"""The state machine of a volume move.

    phase        tasks      authoritative   ends when
    COPYING      on source  source          the target has a staging copy
    STOPPING     stopping   source          the agent has reported that they have terminated
    SYNCING      stopped    source          the staging copy is verified to equal the source
    COMMITTING   stopped    source          the target has made it a volume
    STARTING     on target  target          the tasks are healthy

The switch from COMMITTING to STARTING is one transaction, which also ends the hold. Before it, a
failure ends the hold and the tasks start on the source. After it, nothing switches back, because a
task may have written to the target.

Nothing is copied or removed if both nodes share the volume's engine, or no task has created it yet.

The leader's copier (manager/volumes/copier.py) has the nodes do a phase's work and then sets
`phase_complete`. That work can be repeated, so a new leader starts the current phase again.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import Final

from swarmpy.core.allocator.volume_reattach import owner_id
from swarmpy.core.model.actions import (
    Action,
    Decision,
    SetVolumeCopies,
    SetVolumeHold,
    SetVolumeMove,
    SetVolumeNodes,
)
from swarmpy.core.model.events import task_name, termination_reason, volume_event
from swarmpy.core.model.node import is_down, is_ready
from swarmpy.core.model.task import has_failed, occupies_slot, since_ms
from swarmpy.core.model.volumes import ANY_IDENTITY, is_before_switch, is_kept
from swarmpy.core.orchestrator.stop_first import stop_deadline_ms
from swarmpy.core.volumes.copies import changed_copy, incoming_copy
from swarmpy.core.volumes.hold import writers
from swarmpy.core.volumes.move_plan import ClusterState, MovePlan, check_unchanged, mounts
from swarmpy.errors import SwarmPyError, TimedOut, Unavailable, Unhealthy, WrongState, wire_name
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE
from swarmpy.pb.volume_move_pb2 import (
    COPY_STATE_INCOMING,
    COPY_STATE_KEPT,
    COPY_STATE_OBSOLETE,
    MOVE_PHASE_CANCELLED,
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_COMPLETED,
    MOVE_PHASE_COPYING,
    MOVE_PHASE_FAILED,
    MOVE_PHASE_STARTING,
    MOVE_PHASE_STOPPING,
    MOVE_PHASE_SYNCING,
    MovePhase,
    VolumeCopy,
    VolumeHold,
    VolumeMove,
)

COPY_STALL_MS: Final = 300_000
"""How long a move may make no progress while its tasks run. It outlasts a reboot."""
STOPPED_STALL_MS: Final = 120_000
"""The same limit while its tasks are stopped."""
START_LIMIT_MS: Final = 600_000
"""How long the tasks may take to become healthy on the target, including an image pull."""
MAX_INTERRUPTIONS: Final = 10
MAX_START_FAILURES: Final = 3

RETRY: Final = "repeat the command"


def begin(plan: MovePlan, move_id: str, state: ClusterState) -> tuple[VolumeMove, list[Action]]:
    """Return a new move and the actions that start it."""
    move = VolumeMove(
        id=move_id,
        volume_ids=[volume.id for volume in plan.volumes],
        volume_names=[volume.spec.name for volume in plan.volumes],
        source_node_id=plan.source_id,
        target_node_id=plan.target_id,
        source_hostname=state.name_of(plan.source_id),
        target_hostname=state.name_of(plan.target_id),
        phase=MOVE_PHASE_COPYING,
        started_at_ms=state.now_ms,
        progressed_at_ms=state.now_ms,
    )
    copy = _copy_on(plan.target_id, move)
    copy.state = COPY_STATE_INCOMING
    source, target = move.source_hostname, move.target_hostname
    return move, [
        *(SetVolumeCopies(volume.id, (*volume.copies, copy)) for volume in plan.volumes),
        *_record(plan.volumes, move, "VolumeMoveStarted", f"copying from {source} to {target}"),
    ]


def reconcile(volumes: Sequence[Volume], state: ClusterState) -> Decision:
    """Return the next step of an unfinished move. `volumes` are those that store it."""
    move = volumes[0].move
    try:
        if is_before_switch(move):
            return _before_switch(volumes, move, state)
        return _after_switch(volumes, move, state)
    except SwarmPyError as error:
        return Decision(tuple(fail(volumes, error, state)))


def fail(volumes: Sequence[Volume], error: SwarmPyError, state: ClusterState) -> Iterator[Action]:
    """Yield the actions that end a move with an error. Its tasks start where the volumes are."""
    move = _in_phase(volumes[0].move, MOVE_PHASE_FAILED, state)
    names, target = ", ".join(move.volume_names), move.target_hostname
    if move.switched_at_ms:
        move.error = f"{names} moved to {target}, but {error.message}"
    else:
        move.error = (
            f"cannot move {names} to {target}: {error.message}; the data on "
            f"{move.source_hostname} was not changed"
        )
    move.remedy, move.error_class = error.remedy or RETRY, wire_name(type(error))
    yield from _release(volumes, move)
    yield from _record(volumes, move, "VolumeMoveFailed", move.error, warning=True)


def cancel(volumes: Sequence[Volume], state: ClusterState) -> Iterator[Action]:
    """Yield the actions that cancel a move which has not switched yet."""
    move = _in_phase(volumes[0].move, MOVE_PHASE_CANCELLED, state)
    move.error = (
        f"the move of {', '.join(move.volume_names)} was cancelled; the data stays on "
        f"{move.source_hostname}"
    )
    move.error_class = WrongState.__name__
    yield from _release(volumes, move)
    yield from _record(volumes, move, "VolumeMoveCancelled", move.error)


def _before_switch(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Decision:
    _check_possible(volumes, move, state)
    if move.phase == MOVE_PHASE_STOPPING:
        return _await_stop(volumes, move, state)
    # After a leader change, the state of the target is unknown until its agent has connected.
    if move.phase_complete and is_ready(state.nodes[move.target_node_id]):
        return Decision(tuple(_advance(volumes, move, state)))
    limit_ms = COPY_STALL_MS if move.phase == MOVE_PHASE_COPYING else STOPPED_STALL_MS
    if state.now_ms >= move.progressed_at_ms + limit_ms:
        cause = f" ({move.error})" if move.error else ""
        raise TimedOut(
            f"it made no progress for {limit_ms // 1000} s{cause}",
            remedy=f"check both nodes with swarmpy node ls, then {RETRY}",
        )
    return Decision(requeue_at_ms=move.progressed_at_ms + limit_ms)


def _check_possible(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> None:
    if len(volumes) < len(move.volume_ids) or any(volume.removing for volume in volumes):
        raise WrongState("a volume was removed", remedy="swarmpy volume ls")
    if any(owner_id(volume) != move.source_node_id for volume in volumes):
        raise WrongState("a volume was reattached to another node")
    target = state.nodes.get(move.target_node_id)
    if target is None:
        raise WrongState("the target node was removed", remedy="choose another node")
    # Once the copy is verified, the source is no longer needed.
    is_verified = move.phase == MOVE_PHASE_COMMITTING or (
        move.phase == MOVE_PHASE_SYNCING and move.phase_complete
    )
    if move.source_node_id not in state.nodes and not is_verified:
        raise WrongState(
            "the source node was removed",
            remedy="join its host again, and reattach the volume (docs/guides/stateful.md)",
        )
    is_stopped = move.phase in {MOVE_PHASE_SYNCING, MOVE_PHASE_COMMITTING}
    if is_stopped and any(writers(volume, state.tasks_on) for volume in volumes):
        raise WrongState("a leader of an older release ignored the hold and started a task")
    if is_down(target) and move.phase != MOVE_PHASE_COPYING:
        raise Unavailable("the target node is down", remedy=f"start it, then {RETRY}")
    if move.interruptions >= MAX_INTERRUPTIONS:
        raise Unavailable(f"the transfer failed {move.interruptions} times ({move.error})")


def _await_stop(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Decision:
    tasks = [task for volume in volumes for task in writers(volume, state.tasks_on)]
    if not tasks:
        syncing = _in_phase(move, MOVE_PHASE_SYNCING, state)
        message = "no task uses the volume; copying the changes and verifying the copy"
        return Decision(tuple(_record(volumes, syncing, "VolumeMoveSyncing", message)))
    deadline_ms = stop_deadline_ms(tasks, move.stopped_at_ms)
    if state.now_ms >= deadline_ms:
        raise TimedOut(
            f"{task_name(tasks[0])} was not reported as stopped",
            remedy=f"check the source node with swarmpy node ls, then {RETRY}",
        )
    return Decision(requeue_at_ms=deadline_ms)


def _advance(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Iterator[Action]:
    if move.phase == MOVE_PHASE_COPYING:
        check_unchanged(volumes, move, state)
        stopping = _in_phase(move, MOVE_PHASE_STOPPING, state)
        stopping.stopped_at_ms = state.now_ms
        hold = VolumeHold(owner_id=move.id, purpose="move")
        yield from (SetVolumeHold(volume.id, hold) for volume in volumes)
        yield from _record(volumes, stopping, "VolumeMoveStopping", "stopping its tasks")
    elif move.phase == MOVE_PHASE_SYNCING:
        for volume in volumes:
            copies = (
                changed_copy(copy, has_volume=not copy.in_place)
                if copy.move_id == move.id
                else copy
                for copy in volume.copies
            )
            yield SetVolumeCopies(volume.id, tuple(copies))
        committing = _in_phase(move, MOVE_PHASE_COMMITTING, state)
        message = f"the copy on {move.target_hostname} is verified"
        yield from _record(volumes, committing, "VolumeMoveVerified", message)
    else:
        yield from _switch(volumes, move, check_unchanged(volumes, move, state), state)


def _switch(
    volumes: Sequence[Volume], move: VolumeMove, tasks: Sequence[Task], state: ClusterState
) -> Iterator[Action]:
    """Yield the actions that make the target authoritative. `tasks` are waiting to start."""
    starting = _in_phase(move, MOVE_PHASE_STARTING, state)
    starting.switched_at_ms = state.now_ms
    starting.service_ids.extend(dict.fromkeys(task.service_id for task in tasks))
    for volume in volumes:
        source = _copy_on(move.source_node_id, move)
        is_used = any(mounts(task, volume, state) for task in tasks)
        source.state, source.has_volume = COPY_STATE_KEPT if is_used else COPY_STATE_OBSOLETE, True
        source.identity = volume.identity
        incoming = incoming_copy(volume)
        # On the target, only the emptied staging copy is left to remove.
        copies = (
            changed_copy(copy, state=COPY_STATE_OBSOLETE, has_volume=False)
            if copy.move_id == move.id
            else copy
            for copy in volume.copies
        )
        yield SetVolumeCopies(volume.id, (*copies, *([] if incoming.in_place else [source])))
        candidates = tuple(id_ for id_ in volume.candidate_node_ids if id_ != move.target_node_id)
        identity = volume.identity if incoming.in_place else incoming.identity or ANY_IDENTITY
        yield SetVolumeNodes(volume.id, move.target_node_id, candidates, state.now_ms, identity)
    yield from _release(volumes, move)
    message = f"switched to {move.target_hostname}"
    yield from _record(volumes, starting, "VolumeMoveSwitched", message)


def _after_switch(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Decision:
    if any(owner_id(volume) != move.target_node_id for volume in volumes if not volume.removing):
        raise WrongState("it was then reattached to another node", remedy="swarmpy volume ls")
    source = move.source_hostname
    waiting = [volume for volume in volumes if is_kept(volume, move.source_node_id)]
    tasks = [
        task
        for service_id in move.service_ids
        for task in state.tasks_of(service_id)
        if any(mounts(task, volume, state) for volume in waiting)
    ]
    if not any(map(occupies_slot, tasks)):
        message = f"moved from {source} to {move.target_hostname}"
        if waiting:
            message += f"; the copy on {source} is kept until a task is healthy"
        completed = _in_phase(move, MOVE_PHASE_COMPLETED, state)
        return Decision(tuple(_record(volumes, completed, "VolumeMoved", message)))
    if problem := _start_problem(tasks, move, state):
        raise Unhealthy(
            f"{problem}; the previous copy on {source} is kept until the task is healthy",
            remedy=f"see swarmpy why {tasks[0].service_name}; to return to that copy and lose "
            "later writes, stop the service and run: "
            f"swarmpy volume reattach {waiting[0].spec.name} {source}",
        )
    return Decision(requeue_at_ms=move.switched_at_ms + START_LIMIT_MS)


def _start_problem(tasks: Sequence[Task], move: VolumeMove, state: ClusterState) -> str:
    """Return why to stop waiting for the tasks to become healthy, or ""."""
    if move.target_node_id not in state.nodes:
        return "that node was then removed"
    failed = [
        task
        for task in tasks
        if has_failed(task)
        and task.node_id == move.target_node_id
        and since_ms(task) >= move.switched_at_ms
    ]
    is_given_up = any(task.desired_state == TASK_STATE_COMPLETE for task in failed)
    if is_given_up or len(failed) >= MAX_START_FAILURES:
        last = max(failed, key=since_ms)
        return f"{task_name(last)} fails there: {termination_reason(last)}"
    if state.now_ms >= move.switched_at_ms + START_LIMIT_MS:
        return f"its tasks are not healthy after {START_LIMIT_MS // 1000} s"
    return ""


def _in_phase(move: VolumeMove, phase: MovePhase.ValueType, state: ClusterState) -> VolumeMove:
    changed = VolumeMove()
    changed.CopyFrom(move)
    changed.phase, changed.phase_complete, changed.progressed_at_ms = phase, False, state.now_ms
    changed.error = ""
    return changed


def _copy_on(node_id: str, move: VolumeMove) -> VolumeCopy:
    hostname = move.source_hostname if node_id == move.source_node_id else move.target_hostname
    return VolumeCopy(node_id=node_id, hostname=hostname, move_id=move.id)


def _release(volumes: Iterable[Volume], move: VolumeMove) -> Iterator[Action]:
    return (SetVolumeHold(volume.id, None) for volume in volumes if volume.hold.owner_id == move.id)


def _record(
    volumes: Iterable[Volume], move: VolumeMove, reason: str, message: str, *, warning: bool = False
) -> Iterator[Action]:
    for volume in volumes:
        yield SetVolumeMove(volume.id, move)
        yield volume_event(volume, reason, message, warning=warning)
