"""The transactions that take a stack's restore from one phase to the next."""

from swarmpy.core.model.events import (
    down_node_hint,
    format_utc_time,
    node_display_name,
    stack_event,
    task_name,
)
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import is_bare, is_one_off, phase
from swarmpy.core.model.task import has_node, is_live, occupies_slot
from swarmpy.core.storage.volumes.hold import check_available
from swarmpy.errors import SwarmPyError, Unavailable, WrongState
from swarmpy.manager.api.workloads.stop import Workload, start, stop, workloads_in
from swarmpy.manager.context import ManagerContext
from swarmpy.manager.controllers.apply_actions import apply_actions
from swarmpy.manager.queries.stack_ownership import is_from_kubernetes
from swarmpy.manager.storage.stack_restore.admission import is_committed, reject_if_restoring
from swarmpy.pb.backups_pb2 import VolumeRestore
from swarmpy.pb.objects_pb2 import Service, Stack, Task, Volume
from swarmpy.pb.stack_restore_pb2 import (
    STACK_RESTORE_PHASE_REPLACING,
    STACK_RESTORE_PHASE_SAVING,
    RestoredVolume,
    StackRestore,
)
from swarmpy.pb.volume_move_pb2 import VolumeHold
from swarmpy.store.transaction import Transaction
from swarmpy.store.view import View


def own_workloads(view: View, stack: Stack) -> list[Workload]:
    """Return the services and cron jobs that a restore stops and starts, as `stack stop` does."""

    def can_stop(row: Workload) -> bool:
        if not isinstance(row, Service):
            return not is_from_kubernetes(view, ("cron job", row.spec.name))
        if is_bare(row) or row.orphaned:
            return False
        return not is_from_kubernetes(view, ("service", row.spec.name))

    return list(filter(can_stop, workloads_in(view, stack.id)))


def _needs_stop(row: Workload) -> bool:
    return not (phase(row).is_stopped or row.removing)


def held_volumes(view: View, stack: Stack) -> list[Volume]:
    rows = (view.volumes.find(one.volume_id) for one in stack.restore.volumes)
    return [row for row in rows if row and row.hold.owner_id == stack.restore.id]


def pending_volumes(view: View, stack: Stack) -> list[RestoredVolume]:
    """Return those whose data has yet to be replaced, or whose node has been removed since."""
    held_ids = {row.id for row in held_volumes(view, stack) if not row.removing}
    held = (one for one in stack.restore.volumes if one.volume_id in held_ids)
    return [one for one in held if one.node_id not in view.nodes]


def own_tasks(view: View, stack: Stack) -> list[Task]:
    """Return the tasks of `own_workloads`, and the one-off tasks, that may run or start."""
    own_ids = {row.id for row in own_workloads(view, stack)}
    return [
        task
        for service in view.services.by("stack_id", stack.id)
        if is_one_off(service) or (service.cron_job_id or service.id) in own_ids
        for task in view.tasks.by("service_id", service.id)
        if is_live(task)
        and (occupies_slot(task) or (has_node(task) and task.node_id in view.nodes))
    ]


def require_reachable(view: View, tasks: list[Task]) -> None:
    """Raise Unavailable for a task on a node that is down, which may run it without a leader."""
    for task in tasks:
        node = view.nodes.find(task.node_id)
        if has_node(task) and node is not None and is_down(node):
            name = node_display_name(node)
            raise Unavailable(
                f"cannot stop {task_name(task)}: node {name} is down",
                remedy=down_node_hint(node, node.id),
            )


def begin(tx: Transaction, stack: Stack, restore: StackRestore) -> None:
    """Store a restore and hold its volumes. Raises InUse if the stack or one of them is busy."""
    reject_if_restoring(stack)
    for one in restore.volumes:
        with tx.volumes.edit(one.volume_id) as volume:
            check_available(volume)
            volume.hold.CopyFrom(VolumeHold(owner_id=restore.id, purpose="restore", live=True))
    with tx.stacks.edit(stack.id) as edited:
        edited.restore.CopyFrom(restore)


def stop_workloads(tx: Transaction, stack: Stack, now_ms: int) -> None:
    """Stop the stack in the order of its dependencies. Idempotent."""
    running = [row for row in own_workloads(tx.view, stack) if _needs_stop(row)]
    for row in running:
        stop(tx, row, now_ms)
    for row in filter(is_one_off, tx.view.services.by("stack_id", stack.id)):
        with tx.services.edit(row.id) as service:
            service.removing = True
    with tx.stacks.edit(stack.id) as edited:
        edited.restore.phase = STACK_RESTORE_PHASE_SAVING
        edited.restore.stopped_ids.extend(row.id for row in running)
        edited.restore.error = edited.restore.remedy = ""


def stop_other_tasks(tx: Transaction, stack: Stack) -> None:
    """Let the holds stop every remaining task that mounts the data."""
    for row in held_volumes(tx.view, stack):
        with tx.volumes.edit(row.id) as volume:
            volume.hold.live = False


def commit(tx: Transaction, stack: Stack, now_ms: int) -> None:
    """Pass the commit point. `tx` already holds the deployment of the revision, if there is one."""
    if len(pending_volumes(tx.view, stack)) < len(stack.restore.volumes):
        raise WrongState("a volume was removed during the restore", remedy="swarmpy volume ls")
    if any(map(_needs_stop, own_workloads(tx.view, stack))):
        raise Unavailable("an automatic rollback has added a workload during the restore")
    for row in held_volumes(tx.view, stack):
        if row.HasField("standby"):
            # A failover to this snapshot would bring back a part of the replaced data.
            with tx.volumes.edit(row.id) as volume:
                volume.standby.ClearField("snapshot")
                volume.standby.discards += 1
    with tx.stacks.edit(stack.id) as edited:
        restore = edited.restore
        restore.phase = STACK_RESTORE_PHASE_REPLACING
        for table in (tx.services, tx.cron_jobs):
            for created in [new for old, new in table.written() if old is None]:
                stop(tx, created, now_ms)
                if restore.stopped_ids:  # otherwise a user has stopped the whole stack
                    restore.stopped_ids.append(created.id)


def finish(
    ctx: ManagerContext, tx: Transaction, stack: Stack, error: SwarmPyError | None = None
) -> None:
    """End a restore that has replaced all data, or with an `error` none, and start the stack."""
    restore = stack.restore
    for row in workloads_in(tx.view, stack.id):
        if row.id in restore.stopped_ids and not row.removing:
            start(tx, row, ctx.now_ms)
    release(tx, stack, error, ctx.now_ms)
    if error is None:
        message = f"restored the data of {restore.source} from {format_utc_time(restore.at_ms)}"
        event = stack_event(stack, "StackRestored", message)
    else:
        event = stack_event(stack, "StackRestoreFailed", error.message, warning=True)
    apply_actions(tx, [event], ctx.ids, ctx.now_ms)


def end_for_removal(tx: Transaction, stack: Stack, now_ms: int) -> None:
    """End the restore of a stack that is being removed.

    Its volumes stay, and must not be a mixture. After the commit point, each one that is pending
    therefore gets a restore of its own.
    """
    for one in pending_volumes(tx.view, stack) if is_committed(stack) else ():
        with tx.volumes.edit(one.volume_id) as volume:
            volume.restore.CopyFrom(as_volume_restore(stack.restore, one))
    release(tx, stack, WrongState("the stack was removed during the restore"), now_ms)


def drop_stack_restores(tx: Transaction, now_ms: int) -> None:
    """End the restores in a recovered state that may be outdated.

    They may have finished since, and must not replace newer data. What they have stopped stays
    stopped, and `last_restore.stopped_ids` lists it.
    """
    for stack in tx.view.stacks.by("has_restore", "yes"):
        name, restore = stack.name, stack.restore
        error = WrongState(
            "the swarm was recovered from a state in which this restore had not finished, so the "
            "stack's data may be partly replaced",
            remedy=f"repeat it, or choose another restore point: swarmpy stack backup {name} "
            f"--list; then, or if you know that it had finished: swarmpy stack start {name}",
        )
        release(tx, stack, error, now_ms)
        with tx.stacks.edit(stack.id) as edited:
            edited.last_restore.stopped_ids.extend(restore.stopped_ids)


def as_volume_restore(restore: StackRestore, volume: RestoredVolume) -> VolumeRestore:
    return VolumeRestore(
        id=restore.id,
        repository=volume.snapshot.repository,
        source=volume.source,
        snapshot_id=volume.snapshot.id,
        snapshot_at_ms=volume.snapshot.at_ms,
        force=True,
        is_committing=True,
    )


def release(tx: Transaction, stack: Stack, error: SwarmPyError | None, now_ms: int) -> None:
    """Release the holds and store the outcome. It starts no workload."""
    for row in held_volumes(tx.view, stack):
        with tx.volumes.edit(row.id) as volume:
            volume.ClearField("hold")
    with tx.stacks.edit(stack.id) as edited:
        last = edited.last_restore
        last.CopyFrom(stack.restore)
        last.ClearField("stopped_ids")
        last.error = error.message if error else ""
        last.remedy = error.remedy if error else ""
        last.finished_at_ms = now_ms
        edited.ClearField("restore")
