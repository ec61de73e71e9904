"""The switch of a move, which makes its target authoritative, and the wait for the tasks after it.

move.py describes the phases.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from swarmpy.core.model.actions import (
    Action,
    Decision,
    EndTask,
    RewindVolume,
    SetVolumeCopies,
    SetVolumeNodes,
    SetVolumeStandby,
    SetVolumeStorage,
)
from swarmpy.core.model.events import format_utc_time, task_name, termination_reason, volume_event
from swarmpy.core.model.task import (
    has_completed,
    has_failed,
    is_serving,
    occupies_slot,
    since_ms,
)
from swarmpy.core.model.volumes import ANY_IDENTITY, engine_name
from swarmpy.core.storage.volumes.copies import changed_copy
from swarmpy.core.storage.volumes.hold import writers
from swarmpy.core.storage.volumes.move_plan import (
    ClusterState,
    mounts,
    placeable_task_ids,
)
from swarmpy.core.storage.volumes.move_records import (
    copy_on,
    in_phase,
    is_unplanned,
    record,
    release,
)
from swarmpy.core.storage.volumes.reattach import owner_id
from swarmpy.core.storage.volumes.transfers import incoming_copy
from swarmpy.errors import Unhealthy, WrongState
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.standby_pb2 import DivergedCopy, StandbyStatus
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_ORPHANED
from swarmpy.pb.volume_move_pb2 import (
    COPY_STATE_KEPT,
    COPY_STATE_OBSOLETE,
    MOVE_KIND_CONVERSION,
    MOVE_KIND_FAILOVER,
    MOVE_PHASE_COMPLETED,
    MOVE_PHASE_STARTING,
    VolumeCopy,
    VolumeMove,
)

START_LIMIT_MS: Final = 600_000
"""How long the tasks may take to become healthy on the target, including an image pull."""
MAX_START_FAILURES: Final = 3


def switch(
    volumes: Sequence[Volume], move: VolumeMove, tasks: Sequence[Task], state: ClusterState
) -> Iterator[Action]:
    """Yield the actions that make the target authoritative. `tasks` are waiting to start."""
    starting = in_phase(move, MOVE_PHASE_STARTING, state)
    starting.switched_at_ms = state.now_ms
    awaited = tasks
    if move.kind == MOVE_KIND_FAILOVER:
        placeable = placeable_task_ids(volumes, state)
        awaited = [task for task in tasks if task.id in placeable] or tasks
    starting.service_ids.extend(dict.fromkeys(task.service_id for task in awaited))
    for volume in volumes:
        incoming = incoming_copy(volume)
        is_used = any(mounts(task, volume, state) for task in tasks)
        yield SetVolumeCopies(volume.id, tuple(_copies_after_switch(volume, is_used=is_used)))
        candidates = tuple(id_ for id_ in volume.candidate_node_ids if id_ != move.target_node_id)
        identity = volume.identity if incoming.in_place else incoming.identity or ANY_IDENTITY
        yield SetVolumeNodes(volume.id, move.target_node_id, candidates, state.now_ms, identity)
        if move.kind == MOVE_KIND_CONVERSION:
            yield SetVolumeStorage(volume.id, incoming.storage, incoming.engine_name)
        if incoming.from_standby:
            yield SetVolumeStandby(volume.id, _standby_after_switch(volume, state.now_ms))
    yield from release(volumes, move)
    message = f"switched to {move.target_hostname}"
    if move.kind == MOVE_KIND_CONVERSION:
        message = "switched to the converted copy"
    yield from record(volumes, starting, "VolumeMoveSwitched", message)
    if is_unplanned(move):
        yield from _give_up_source(volumes, move, state)


def _copies_after_switch(volume: Volume, *, is_used: bool) -> Iterator[VolumeCopy]:
    move, incoming = volume.move, incoming_copy(volume)
    # On the target, only the emptied staging copy is left to remove.
    emptied = changed_copy(incoming, state=COPY_STATE_OBSOLETE, has_volume=False)
    copies = [emptied if copy == incoming else changed_copy(copy) for copy in volume.copies]
    if not (incoming.in_place or is_unplanned(move)):
        source = copy_on(move.source_node_id, move)
        source.state, source.has_volume = COPY_STATE_KEPT if is_used else COPY_STATE_OBSOLETE, True
        source.identity = volume.identity
        copies.append(source)
    for copy in copies:
        if move.kind == MOVE_KIND_CONVERSION and not copy.engine_name:
            copy.engine_name, copy.storage = engine_name(volume), volume.storage
        yield copy


def _standby_after_switch(volume: Volume, now_ms: int) -> StandbyStatus:
    """Return the first status of the epoch in which the standby node is the source."""
    move, before = volume.move, volume.standby
    status = StandbyStatus()
    status.CopyFrom(before)
    status.epoch, status.since_ms = before.epoch + 1, now_ms
    status.source_pool.CopyFrom(before.standby_pool)
    status.source_node_id = move.target_node_id
    for name in ("node_id", "next_node_id", "snapshot", "error", "remedy", "standby_pool"):
        status.ClearField(name)
    if is_unplanned(move):
        diverged = DivergedCopy(
            id=move.id,
            node_id=move.source_node_id,
            hostname=move.source_hostname,
            failed_over_at_ms=now_ms,
            snapshot_at_ms=before.snapshot.taken_at_ms,
        )
        status.diverged.append(diverged)
    return status


def _give_up_source(
    volumes: Sequence[Volume], move: VolumeMove, state: ClusterState
) -> Iterator[Action]:
    """Yield the actions that let the replacements start without a report from the source."""
    message = (
        f"failed over to {move.target_hostname}; what was written after "
        f"{format_utc_time(move.snapshot_at_ms)} is only on {move.source_hostname}"
    )
    for task_id in {task.id: None for row in volumes for task in writers(row, state.tasks_on)}:
        error = f"its volumes failed over to {move.target_hostname}"
        yield EndTask(task_id, TASK_STATE_ORPHANED, error)
    yield from (RewindVolume(row.id, move.snapshot_at_ms, state.now_ms) for row in volumes)
    yield from (volume_event(row, "VolumeFailedOver", message, warning=True) for row in volumes)


def after_switch(volumes: Sequence[Volume], move: VolumeMove, state: ClusterState) -> Decision:
    """Return the next step of a move in STARTING. Raises the error that ends it."""
    if any(owner_id(volume) != move.target_node_id for volume in volumes if not volume.removing):
        raise WrongState("it was then reattached to another node", remedy="swarmpy volume ls")
    kept = list(filter(_has_kept_copy, volumes))
    tasks = [
        task
        for service_id in move.service_ids
        for task in state.tasks_of(service_id)
        if any(mounts(task, volume, state) for volume in (volumes if is_unplanned(move) else kept))
    ]
    waiting = list(filter(occupies_slot, tasks))
    if is_unplanned(move):  # no copy is kept, whose removal would show that they are healthy
        waiting = [task for task in waiting if not (is_serving(task) or has_completed(task))]
    if not waiting:
        message = f"moved from {move.source_hostname} to {move.target_hostname}"
        if move.kind == MOVE_KIND_CONVERSION:
            message = f"converted on {move.target_hostname}"
        if kept:
            message += f"; the copy on {move.source_hostname} is kept until a task is healthy"
        completed = in_phase(move, MOVE_PHASE_COMPLETED, state)
        return Decision(tuple(record(volumes, completed, "VolumeMoved", message)))
    if problem := _start_problem(tasks, move, state):
        raise _unhealthy(problem, waiting[0], kept, move)
    return Decision(requeue_at_ms=move.switched_at_ms + START_LIMIT_MS)


def _has_kept_copy(volume: Volume) -> bool:
    key = (volume.move.id, COPY_STATE_KEPT)
    return any((copy.move_id, copy.state) == key for copy in volume.copies)


def _unhealthy(problem: str, task: Task, kept: Sequence[Volume], move: VolumeMove) -> Unhealthy:
    source, remedy = move.source_hostname, f"see swarmpy why {task.service_name}"
    if kept:
        problem += f"; the previous copy on {source} is kept until the task is healthy"
    if move.kind == MOVE_KIND_CONVERSION:
        remedy += "; to convert it back, undo the change of its standby setting"
    elif kept:
        remedy += (
            "; to return to that copy and lose later writes, stop the service and run: "
            f"swarmpy volume reattach {kept[0].spec.name} {source}"
        )
    return Unhealthy(problem, remedy=remedy)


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
