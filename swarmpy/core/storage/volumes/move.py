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

A conversion (conversion.py) is a move to the same node, whose copy has another name and storage.
In a failover (failover.py), rounds of the standby take the place of the passes, and the target
promotes the last snapshot. An unplanned one does not read the source. It begins with the hold,
waits in FENCING for the end of the source's lease, and gives up the source's tasks in the switch.

Nothing is copied or removed if both nodes share the volume's engine, or no task has created it yet.

The leader's copier (manager/storage/volumes/copier.py) has the nodes do a phase's work and sets
`phase_complete`. That work can be repeated, so a new leader starts the current phase again.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from swarmpy.core.model.actions import (
    Action,
    Decision,
    SetVolumeCopies,
)
from swarmpy.core.model.events import format_utc_time, start_hint, task_name
from swarmpy.core.model.node import is_down, is_ready
from swarmpy.core.model.standby import (
    failover_after_s,
    has_standby_on,
    needs_conversion,
)
from swarmpy.core.model.task import (
    should_run,
)
from swarmpy.core.model.volumes import is_before_switch
from swarmpy.core.orchestrator.stop_first import stop_deadline_ms
from swarmpy.core.storage.volumes.copies import changed_copy
from swarmpy.core.storage.volumes.hold import writers
from swarmpy.core.storage.volumes.move_plan import (
    ClusterState,
    MovePlan,
    check_restarts,
    check_unchanged,
    tasks_with,
)
from swarmpy.core.storage.volumes.move_records import (
    NOUNS,
    in_phase,
    is_unplanned,
    is_verified,
    new_copy,
    new_move,
    record,
    release,
    take_hold,
)
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.core.storage.volumes.switch import after_switch, switch
from swarmpy.core.storage.volumes.transfers import incoming_copy
from swarmpy.errors import SwarmPyError, TimedOut, Unavailable, WrongState, wire_name
from swarmpy.pb.objects_pb2 import Volume
from swarmpy.pb.volume_move_pb2 import (
    COPY_STATE_OBSOLETE,
    MOVE_KIND_CONVERSION,
    MOVE_KIND_COPY,
    MOVE_KIND_FAILOVER,
    MOVE_PHASE_CANCELLED,
    MOVE_PHASE_COMMITTING,
    MOVE_PHASE_COPYING,
    MOVE_PHASE_FAILED,
    MOVE_PHASE_FENCING,
    MOVE_PHASE_STOPPING,
    MOVE_PHASE_SYNCING,
    MovePhase,
    VolumeMove,
)

COPY_STALL_MS: Final = 300_000
"""How long a move may make no progress while its tasks run. It outlasts a reboot."""
STOPPED_STALL_MS: Final = 120_000
"""The same limit while its tasks are stopped."""
MAX_INTERRUPTIONS: Final = 10

RETRY: Final = "repeat the command"


def begin(plan: MovePlan, move_id: str, state: ClusterState) -> tuple[VolumeMove, list[Action]]:
    """Return a new move and the actions that start it."""
    move = new_move(plan, move_id, state)
    source, target = move.source_hostname, move.target_hostname
    message = {
        MOVE_KIND_COPY: f"copying from {source} to {target}",
        MOVE_KIND_CONVERSION: f"converting its storage on {source}",
        MOVE_KIND_FAILOVER: f"failing over from {source} to {target}, with all its data",
    }[plan.kind]
    return move, [
        *(SetVolumeCopies(row.id, (*row.copies, new_copy(row, move))) for row in plan.volumes),
        *record(plan.volumes, move, "VolumeMoveStarted", message),
    ]


def begin_unplanned(
    plan: MovePlan, move_id: str, phase: MovePhase.ValueType, state: ClusterState
) -> tuple[VolumeMove, list[Action]]:
    """Return a new failover to the stored snapshots, and the actions that start it in `phase`."""
    move = new_move(plan, move_id, state)
    move.phase, move.stopped_at_ms = phase, state.now_ms
    move.snapshot_at_ms = min(row.standby.snapshot.taken_at_ms for row in plan.volumes)
    actions: list[Action] = []
    for volume in plan.volumes:
        copy = new_copy(volume, move)
        copy.snapshot_id = volume.standby.snapshot.id
        copy.has_volume = phase == MOVE_PHASE_COMMITTING
        # The snapshot is newer than a copy that an earlier move has left on the standby node.
        others = (
            changed_copy(old, state=COPY_STATE_OBSOLETE) if old.node_id == copy.node_id else old
            for old in volume.copies
        )
        actions += SetVolumeCopies(volume.id, (*others, copy)), take_hold(volume, move)
    loss = describe_loss(move.target_hostname, move.snapshot_at_ms, state.now_ms)
    message = f"failing over from {move.source_hostname}; {loss}"
    return move, [*actions, *record(plan.volumes, move, "VolumeMoveStarted", message)]


def describe_loss(standby: str, snapshot_at_ms: int, now_ms: int) -> str:
    """Return the age of a standby copy, and what a failover to it loses."""
    return (
        f"the copy on {standby} is {max(0, now_ms - snapshot_at_ms) // 1000} s old, and lacks "
        f"what was written after {format_utc_time(snapshot_at_ms)}"
    )


def reconcile(volumes: Sequence[Volume], state: ClusterState) -> Decision:
    """Return the next step of an unfinished move. `volumes` are those that store it."""
    move = volumes[0].move
    try:
        if is_before_switch(move):
            return _before_switch(volumes, move, state)
        return after_switch(volumes, move, state)
    except SwarmPyError as error:
        return Decision(tuple(fail(volumes, error, state)))


def fail(volumes: Sequence[Volume], error: SwarmPyError, state: ClusterState) -> Iterator[Action]:
    """Yield the actions that end a move with an error. Its tasks start where the volumes are."""
    move = in_phase(volumes[0].move, MOVE_PHASE_FAILED, state)
    names, target = ", ".join(move.volume_names), move.target_hostname
    done, failed = {
        MOVE_KIND_COPY: (f"moved to {target}", f"move {names} to {target}"),
        MOVE_KIND_CONVERSION: ("was converted", f"convert {names}"),
        MOVE_KIND_FAILOVER: (f"failed over to {target}", f"fail over {names} to {target}"),
    }[move.kind]
    move.remedy, move.error_class = error.remedy or RETRY, wire_name(type(error))
    if move.switched_at_ms:
        move.error = f"{names} {done}, but {error.message}"
    else:
        source = move.source_hostname
        move.error = f"cannot {failed}: {error.message}; the data on {source} was not changed"
        move.remedy = _with_retry(move, move.remedy)
    yield from release(volumes, move)
    yield from record(volumes, move, "VolumeMoveFailed", move.error, warning=True)


def cancel(volumes: Sequence[Volume], state: ClusterState) -> Iterator[Action]:
    """Yield the actions that cancel a move which has not switched yet."""
    move = in_phase(volumes[0].move, MOVE_PHASE_CANCELLED, state)
    move.error = (
        f"the {NOUNS[move.kind]} of {', '.join(move.volume_names)} was cancelled; the data stays "
        f"on {move.source_hostname}"
    )
    move.remedy, move.error_class = _with_retry(move, ""), WrongState.__name__
    yield from release(volumes, move)
    yield from record(volumes, move, "VolumeMoveCancelled", move.error)


def _with_retry(move: VolumeMove, remedy: str) -> str:
    """No command has started a conversion, so its remedy has to name one."""
    if move.kind != MOVE_KIND_CONVERSION:
        return remedy
    command = f"swarmpy volume move {move.volume_names[0]} {move.source_hostname}"
    first = remedy.removesuffix(RETRY).removesuffix(", then ")
    return "; ".join(filter(None, (first, f"to try again: {command}")))


def _before_switch(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Decision:
    _check_possible(volumes, move, state)
    if move.phase == MOVE_PHASE_STOPPING:
        return _await_stop(volumes, move, state)
    if move.phase == MOVE_PHASE_FENCING and _has_returned(volumes, move, state):
        planned = in_phase(move, MOVE_PHASE_STOPPING, state)
        planned.snapshot_at_ms, planned.stopped_at_ms = 0, state.now_ms
        message = f"{move.source_hostname} has returned, so all its data is copied"
        return Decision(tuple(record(volumes, planned, "VolumeMoveStopping", message)))
    # After a leader change, the state of the target is unknown until its agent has connected.
    is_due = move.phase_complete and is_ready(state.nodes[move.target_node_id])
    if is_due and not (is_unplanned(move) and _awaits_tasks(volumes, move, state)):
        return Decision(tuple(_advance(volumes, move, state)))
    limit_ms = COPY_STALL_MS if move.phase == MOVE_PHASE_COPYING else STOPPED_STALL_MS
    if move.phase == MOVE_PHASE_FENCING:
        limit_ms += int(max(failover_after_s(row.spec.standby) for row in volumes) * 1000)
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
    _check_settings(volumes, move)
    if not is_unplanned(move):
        _check_source(volumes, move, state)
    if is_down(target) and move.kind == MOVE_KIND_CONVERSION:
        raise Unavailable("its node is down", remedy="start it")
    if is_down(target) and move.phase != MOVE_PHASE_COPYING:
        raise Unavailable("the target node is down", remedy=f"start it, then {RETRY}")
    if move.interruptions >= MAX_INTERRUPTIONS:
        raise Unavailable(f"the transfer failed {move.interruptions} times ({move.error})")


def _check_settings(volumes: Sequence[Volume], move: VolumeMove) -> None:
    if move.kind == MOVE_KIND_CONVERSION and not any(map(needs_conversion, volumes)):
        raise WrongState("its standby setting was changed back")
    for volume in volumes:
        if incoming_copy(volume).from_standby and not has_standby_on(volume, move.target_node_id):
            raise WrongState(f"that node is no longer the standby of {volume.spec.name}")


def _check_source(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> None:
    source = state.nodes.get(move.source_node_id)
    if (
        move.kind == MOVE_KIND_FAILOVER
        and not is_verified(move)
        and (source is None or is_down(source))
    ):
        raise Unavailable(
            "the source node is unreachable",
            remedy=f"{start_hint(source, move.source_node_id)}; or use the last standby copy and "
            f"lose the later writes: swarmpy volume failover {move.volume_names[0]}",
        )
    if source is None and not is_verified(move):
        raise WrongState(
            "the source node was removed",
            remedy="join its host again, and reattach the volume (docs/guides/volumes.md)",
        )
    is_stopped = move.phase in {MOVE_PHASE_SYNCING, MOVE_PHASE_COMMITTING}
    if is_stopped and any(writers(volume, state.tasks_on) for volume in volumes):
        raise WrongState("a leader of an older release ignored the hold and started a task")


def _has_returned(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> bool:
    """Return whether the source has connected with its data since the failover began."""
    source = state.nodes.get(move.source_node_id)
    if source is None or any(volume.missing for volume in volumes):
        return False
    return is_ready(source) and source.status.since_ms > move.started_at_ms


def _awaits_tasks(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> bool:
    """Return whether the hold has yet to replace a task, or a ready source to stop one."""
    source = state.nodes.get(move.source_node_id)
    can_stop = source is not None and is_ready(source)
    tasks = (task for volume in volumes for task in writers(volume, state.tasks_on))
    return any(can_stop or should_run(task) for task in tasks)


def _await_stop(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Decision:
    tasks = [task for volume in volumes for task in writers(volume, state.tasks_on)]
    if not tasks and is_unplanned(move):
        return Decision(tuple(_commit(volumes, move, state)))
    if not tasks:
        syncing = in_phase(move, MOVE_PHASE_SYNCING, state)
        message = "no task uses the volume; copying the changes and verifying the copy"
        return Decision(tuple(record(volumes, syncing, "VolumeMoveSyncing", message)))
    deadline_ms = stop_deadline_ms(tasks, move.stopped_at_ms)
    if state.now_ms >= deadline_ms:
        raise TimedOut(
            f"{task_name(tasks[0])} was not reported as stopped",
            remedy=f"check the source node with swarmpy node ls, then {RETRY}",
        )
    return Decision(requeue_at_ms=deadline_ms)


def _advance(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Iterator[Action]:
    if move.phase == MOVE_PHASE_COPYING:
        if move.kind == MOVE_KIND_CONVERSION:
            check_restarts(volumes[0], state)
        else:
            check_unchanged(volumes, move, state)
        stopping = in_phase(move, MOVE_PHASE_STOPPING, state)
        stopping.stopped_at_ms = state.now_ms
        yield from (take_hold(volume, move) for volume in volumes)
        yield from record(volumes, stopping, "VolumeMoveStopping", "stopping its tasks")
    elif move.phase != MOVE_PHASE_COMMITTING:
        yield from _commit(volumes, move, state)
    elif move.kind == MOVE_KIND_CONVERSION or is_unplanned(move):
        # There is no other node on which the tasks could start instead.
        yield from switch(volumes, move, tasks_with(volumes, state), state)
    else:
        yield from switch(volumes, move, check_unchanged(volumes, move, state), state)


def _commit(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Iterator[Action]:
    """Yield the actions that let the target make its copies volumes."""
    committing = in_phase(move, MOVE_PHASE_COMMITTING, state)
    message = f"the copy on {move.target_hostname} is verified"
    if is_unplanned(move):  # a round that was in progress may have stored a newer snapshot
        committing.snapshot_at_ms = min(row.standby.snapshot.taken_at_ms for row in volumes)
        message = f"no task on {move.source_hostname} can serve clients any more"
    for volume in volumes:
        incoming = incoming_copy(volume)
        changed = changed_copy(incoming, has_volume=not incoming.in_place)
        if is_unplanned(move):
            changed.snapshot_id = volume.standby.snapshot.id
        copies = (changed if copy == incoming else copy for copy in volume.copies)
        yield SetVolumeCopies(volume.id, tuple(copies))
    yield from record(volumes, committing, "VolumeMoveVerified", message)
