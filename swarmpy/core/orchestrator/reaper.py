"""Garbage collection of tasks, services, stacks and volumes.

It deletes removed tasks, task history beyond the limit and removed services. For a removed stack
it deletes the networks, other objects, configs and secrets, and finally the stack itself.

A volume is only removed on request, or if its retention policy says so:

    kept      the default, whatever happens to its tasks, service or stack
    released  kept in place of a removal, because its reclaim policy is Retain (model/claims.py)
    removing  set by a user, `when_deleted` or `when_scaled`; each of its nodes removes it from the
              engine and confirms that, including a node that was down at the time
    deleted   no node that is still in the swarm has it
"""

from collections.abc import Collection, Iterable, Mapping, Sequence

from swarmpy.core.model.actions import (
    NO_ACTION,
    Decision,
    DeleteRow,
    DeleteTask,
    ReleaseVolume,
    RemoveVolume,
    batch_steps,
    removal_steps,
)
from swarmpy.core.model.file_versions import config_references, family_of, secret_references
from swarmpy.core.model.job_status import failures_to_retain
from swarmpy.core.model.kubernetes.claims import outlives_claim
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.service import (
    desired_slots,
    has_unfinished_update,
    is_one_off,
    is_stateful,
)
from swarmpy.core.model.slots import Slot, slots_of
from swarmpy.core.model.standby import standby_holder_ids
from swarmpy.core.model.task import has_failed, has_node, is_terminated, occupies_slot, ran_ms
from swarmpy.core.model.volumes import data_kind, is_slot_volume
from swarmpy.core.orchestrator.kept_containers import reusable_task_ids
from swarmpy.core.orchestrator.previous_version import previous_task
from swarmpy.core.orchestrator.restart import BACKOFF_RESET_MS, history_needed
from swarmpy.core.orchestrator.stop_first import is_at_most_one
from swarmpy.core.stack.objects import StackObject
from swarmpy.core.status.migrated_database import failed_migrating_task
from swarmpy.core.storage.changed_data import last_started
from swarmpy.pb.objects_pb2 import (
    Config,
    CronJob,
    Network,
    Node,
    Revision,
    Secret,
    Service,
    Stack,
    StackRevision,
    Task,
    Volume,
)
from swarmpy.pb.specs_pb2 import VOLUME_RETENTION_DELETE, TaskSpec
from swarmpy.pb.types_pb2 import NODE_STATE_DOWN, TASK_STATE_REMOVE


def reap_volume(
    volume: Volume, nodes: Collection[str], service: Service | None, tasks: Iterable[Task]
) -> Decision:
    """Return the removal or deletion that is due for a volume.

    `nodes` holds the ids of all nodes. For a slot volume, `service` is its owner (None if that was
    deleted) and `tasks` are the owner's tasks.
    """
    if volume.removing:
        holders = (*volume.node_ids, *(copy.node_id for copy in volume.copies))
        is_stored = any(node_id in nodes for node_id in (*holders, *standby_holder_ids(volume)))
        if is_stored and not data_kind(volume).is_host_path:
            return NO_ACTION
        return Decision((DeleteRow("volumes", volume.id),))
    if not is_slot_volume(volume):
        return NO_ACTION
    if service is None:
        should_remove = volume.spec.when_deleted == VOLUME_RETENTION_DELETE
    else:
        should_remove = volume.spec.when_scaled == VOLUME_RETENTION_DELETE and _is_scaled_away(
            volume, service, tasks
        )
    if not should_remove:
        return NO_ACTION
    return Decision(
        (ReleaseVolume(volume.id) if outlives_claim(volume) else RemoveVolume(volume.id),)
    )


def _is_scaled_away(volume: Volume, service: Service, tasks: Iterable[Task]) -> bool:
    if service.removing or not is_stateful(service) or volume.slot in desired_slots(service):
        return False
    return not any(task.slot == volume.slot for task in tasks)


type StackOwnedObject = Network | Config | Secret | StackRevision | StackObject


def reap_stack(
    stack: Stack,
    owned: Mapping[str, Iterable[StackOwnedObject]],
    users: Iterable[Service | CronJob],
) -> Decision:
    """Return the deletions that are due for a removed stack.

    The mapping holds the stack's objects by table, and `users` are all services and cron jobs in
    the
    cluster. Nothing is deleted until the stack's own services and cron jobs are gone. An object
    that
    another stack uses is kept until it is unused, and the stack is kept with it.
    """
    others = list(users)
    if not stack.removing or any(user.stack_id == stack.id for user in others):
        return NO_ACTION
    used = {reference for user in others for reference in _references(task_spec(user))}
    candidates = [(table, obj) for table, objects in owned.items() for obj in objects]
    free = [
        (table, obj)
        for table, obj in candidates
        if used.isdisjoint((table, name) for name in _names(obj))
    ]
    deleted = [DeleteRow(table, obj.id) for table, obj in free]
    if len(free) == len(candidates):
        deleted.append(DeleteRow("stacks", stack.id))
    return batch_steps((action,) for action in deleted)


def _references(task: TaskSpec) -> Iterable[tuple[str, str]]:
    """Yield (table, name or id) of everything that a task refers to."""
    for attachment in task.networks:
        yield "networks", attachment.network
    for config in config_references(task):
        yield "configs", config.id or config.name
    for secret in secret_references(task):
        yield "secrets", secret.id or secret.name


def _names(obj: StackOwnedObject) -> set[str]:
    """Return every name or id by which a task may refer to the object."""
    names = {obj.id, obj.spec.name}
    return {*names, family_of(obj)} if isinstance(obj, Config | Secret) else names


DEFAULT_HISTORY = 5
"""Terminated tasks kept per slot for inspection, unless the cluster spec sets another limit."""


def reap(
    service_id: str,
    service: Service | None,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    history: int,
    revisions: Iterable[Revision] = (),
) -> Decision:
    """Return the deletions that are due for a service. If it is None, all its tasks are removed.

    `nodes` must include the nodes of its tasks. `history` is the cluster's task history limit, or 0
    for the default. `revisions` are the service's.
    """
    all_tasks = list(tasks)
    if service is not None and service.removing and not all_tasks:
        revision_deletes = (DeleteRow("revisions", revision.id) for revision in revisions)
        return Decision((*revision_deletes, DeleteRow("services", service_id)))
    if service is not None and all(map(occupies_slot, all_tasks)):
        return NO_ACTION
    slots = slots_of(all_tasks)
    kept = max(history or DEFAULT_HISTORY, failures_to_retain(service))
    deletable = [task for task in all_tasks if _can_delete(task, nodes)]
    ownerless = all_tasks if service is None else []
    excess = [task for slot in slots for task in _excess_history(slot, kept)]
    if excess and service is not None:
        needed = [failed_migrating_task(service, all_tasks)]
        if _may_fall_back(service, all_tasks):
            needed += (previous_task(service, all_tasks), last_started(service, all_tasks))
        kept_ids = reusable_task_ids(service, all_tasks)
        excess = [task for task in excess if task not in needed and task.id not in kept_ids]
    return batch_steps(
        (
            *((DeleteTask(task.id),) for task in (*deletable, *excess)),
            *removal_steps(task for task in ownerless if not _can_delete(task, nodes)),
        )
    )


def _may_fall_back(service: Service, tasks: Iterable[Task]) -> bool:
    return has_unfinished_update(service) or (
        0 < service.proven_version < service.spec_version and any(map(has_failed, tasks))
    )


def _can_delete(task: Task, nodes: Mapping[str, Node]) -> bool:
    """Return whether the task can be deleted.

    A task that was stopped before it had a node is not kept as history. A removed task on a down or
    removed node is deleted without waiting: if the node returns, its agent receives the full set of
    assignments and stops everything else. An at-most-one task on a down node is still waited for,
    unless it is a one-off task, which has no successor.
    """
    if occupies_slot(task) or is_terminated(task):
        return task.desired_state == TASK_STATE_REMOVE
    if not has_node(task):
        return True
    node = nodes.get(task.node_id)
    is_node_lost = node is None or (
        node.status.state == NODE_STATE_DOWN and (is_one_off(task) or not is_at_most_one(task))
    )
    return task.desired_state == TASK_STATE_REMOVE and is_node_lost


def _excess_history(slot: Slot, history: int) -> list[Task]:
    """Return the terminated tasks beyond the history limit, except those the restart
    policy needs.
    """
    ended = [
        task
        for task in slot.tasks
        if is_terminated(task)
        and not occupies_slot(task)
        and task.desired_state != TASK_STATE_REMOVE
    ]
    policy = slot.tasks[-1].spec.restart
    keep = max(history, history_needed(policy))
    excess = ended[: max(0, len(ended) - keep)]
    origin = _crash_loop_origin(ended) if excess and any(map(has_failed, ended[-keep:])) else ()
    return [task for task in excess if task not in origin]


def _crash_loop_origin(ended: Sequence[Task]) -> Sequence[Task]:
    """Return the crash that began the latest crash loop and the run before it, for their logs."""
    stable = (index for index, task in enumerate(ended) if ran_ms(task) >= BACKOFF_RESET_MS)
    since = range(max(stable, default=0), len(ended))
    first = next((index for index in since if has_failed(ended[index])), None)
    return () if first is None else ended[max(0, first - 1) : first + 1]
