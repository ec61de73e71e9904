"""Enforces a hold on a volume: its tasks are stopped, and their replacements wait for its end.

Each task is replaced as in an eviction, so the restart policy does not apply. The replacement stays
NEW, because the allocator admits no task with a held volume (model/volumes.py). A task that was
allocated earlier is caught by the transaction that would assign it.
"""

from collections.abc import Callable, Iterable, Iterator

from swarmpy.core.model.actions import (
    Action,
    CreateTask,
    Decision,
    SetDesiredState,
    SetVolumeHold,
    batch_steps,
)
from swarmpy.core.model.events import volume_event
from swarmpy.core.model.slots import slot_key
from swarmpy.core.model.task import has_node, is_live, should_run
from swarmpy.core.model.volumes import is_bound, is_held, is_moving, mounted_volumes
from swarmpy.core.orchestrator.stop_first import hold_for_predecessors
from swarmpy.core.orchestrator.task_factory import successor
from swarmpy.errors import InUse, WrongState
from swarmpy.pb.objects_pb2 import Task, Volume
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN
from swarmpy.pb.volume_move_pb2 import MOVE_KIND_CONVERSION

type TaskLookup = Callable[[str], Iterable[Task]]
"""Returns the tasks with a given node id or service id."""


def check_available(volume: Volume, *, replaces_restore: bool = False) -> None:
    """Raise InUse if the volume has a hold, move or restore, and WrongState if it is being removed.

    `replaces_restore`: a restore from a repository counts only while it holds the volume.
    """
    name = volume.spec.name
    if volume.removing:
        raise WrongState(f"volume {name!r} is being removed", remedy="swarmpy volume ls")
    if is_moving(volume):
        is_conversion = volume.move.kind == MOVE_KIND_CONVERSION
        what = "converted" if is_conversion else f"moved to {volume.move.target_hostname}"
        raise InUse(
            f"volume {name!r} is being {what}",
            remedy=f"wait for the move, or cancel it: swarmpy volume move --cancel {name}",
        )
    if volume.HasField("hold"):
        raise InUse(
            f"a {volume.hold.purpose} of volume {name!r} is in progress",
            remedy="repeat the command when it has finished",
        )
    if volume.HasField("restore") and not replaces_restore:
        raise InUse(
            f"volume {name!r} is being restored from {volume.restore.repository}",
            remedy=f"wait for the restore, or cancel it: swarmpy volume restore --cancel {name}",
        )


def writers(volume: Volume, on_node: TaskLookup) -> list[Task]:
    """Return the tasks that may have the held data mounted, including those that are stopping."""
    return [
        task
        for node_id in _held_nodes(volume)
        for task in on_node(node_id)
        if is_live(task) and volume.id in task.volumes.values()
    ]


def replacement_of(task: Task, siblings: Iterable[Task], node_id: str = "") -> Task:
    """Return the task that takes over after a hold, restricted to `node_id` if that is given.

    `siblings` are the tasks of its service.
    """
    in_slot = (other for other in siblings if slot_key(other) == slot_key(task))
    replacement = hold_for_predecessors(successor(task), in_slot)
    replacement.node_id = node_id or replacement.node_id
    return replacement


def reconcile(volume: Volume, on_node: TaskLookup, of_service: TaskLookup, now_ms: int) -> Decision:
    """Return the actions that stop the tasks of a held volume, or end a hold that has expired."""
    if not volume.HasField("hold"):
        return Decision()
    expires_at_ms = volume.hold.expires_at_ms
    if 0 < expires_at_ms <= now_ms:
        message = f"the {volume.hold.purpose} was interrupted, and its hold has expired"
        event = volume_event(volume, "VolumeHoldExpired", message, warning=True)
        return Decision((SetVolumeHold(volume.id, None), event))
    steps = _stop_steps(volume, on_node, of_service) if is_held(volume) else ()
    return batch_steps(steps, requeue_at_ms=expires_at_ms or None)


def release_from_node(volume: Volume, tasks: Iterable[Task], of_service: TaskLookup) -> Decision:
    """Return the actions that let tasks start elsewhere which wait for a node that is unavailable.

    A hold restricts a replacement to the node that has its node-scoped volume. Unlike a bound
    volume, that must not keep the task from failing over. `tasks` are that node's.
    """
    return batch_steps(
        _replace(task, of_service)
        for task in tasks
        if task.slot and not task.bound_by and not has_node(task) and should_run(task)
        if volume.spec.name in mounted_volumes(task.spec)
    )


def _stop_steps(
    volume: Volume, on_node: TaskLookup, of_service: TaskLookup
) -> Iterator[tuple[Action, ...]]:
    for node_id in _held_nodes(volume):
        for task in on_node(node_id):
            if not is_live(task) or not should_run(task):
                continue
            is_pending = not has_node(task) and volume.spec.name in task.bound_by.split(", ")
            if is_pending or volume.id in task.volumes.values():
                # On another node, a node-scoped volume would be empty.
                yield _replace(task, of_service, "" if is_bound(volume) else node_id)


def _replace(task: Task, of_service: TaskLookup, node_id: str = "") -> tuple[Action, ...]:
    replacement = replacement_of(task, of_service(task.service_id), node_id)
    return (SetDesiredState(task.id, TASK_STATE_SHUTDOWN), CreateTask(replacement))


def _held_nodes(volume: Volume) -> Iterable[str]:
    return [volume.hold.node_id] if volume.hold.node_id else volume.node_ids
