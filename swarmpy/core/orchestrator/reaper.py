"""Forgets what is over: removed tasks, history beyond its length, removed services.

Forgets a removed stack: its networks, rules, configs and secrets, and at last itself.

When a volume goes: never by itself, unless its spec says so.

kept      whatever becomes of tasks, services and stacks
removing  somebody asked, or `when_deleted` or `when_scaled` says so. Each of its nodes removes
          it from its engine and says so, also one that was away; then the row goes
gone      no node has it any more, or those that had it are not in the swarm
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator, Mapping
from typing import TypeAlias

from swarmpy.core.model.actions import (
    IN_ORDER,
    Action,
    Decision,
    DeleteRow,
    DeleteTask,
    RemoveVolume,
    SetDesiredState,
    take,
)
from swarmpy.core.model.file_versions import config_references, family_of, secret_references
from swarmpy.core.model.job_status import failures_counted
from swarmpy.core.model.references import task_spec
from swarmpy.core.model.service import is_stateful, wanted_slots
from swarmpy.core.model.slots import Slot, slots_of
from swarmpy.core.model.task import has_node, is_ended, keeps_slot
from swarmpy.core.model.volumes import is_made_for_a_slot
from swarmpy.core.orchestrator.restart import history_needed
from swarmpy.core.orchestrator.stop_first import is_alone
from swarmpy.core.stack.objects import Rule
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


def decide(
    volume: Volume, nodes: Collection[str], service: Service | None, tasks: Iterable[Task]
) -> Decision:
    """Return what becomes of a volume.

    `nodes` are the ids of all there are. `service`, None once it is gone, is the one whose slot's
    it is, and `tasks` are that service's.
    """
    if volume.removing:
        if any(node_id in nodes for node_id in volume.node_ids):
            return IN_ORDER
        return Decision((DeleteRow("volumes", volume.id),))
    if not is_made_for_a_slot(volume):
        return IN_ORDER
    if service is None:
        goes = volume.spec.when_deleted == VOLUME_RETENTION_DELETE
    else:
        goes = volume.spec.when_scaled == VOLUME_RETENTION_DELETE and _is_scaled_away(
            volume, service, tasks
        )
    return Decision((RemoveVolume(volume.id),)) if goes else IN_ORDER


def _is_scaled_away(volume: Volume, service: Service, tasks: Iterable[Task]) -> bool:
    if service.removing or not is_stateful(service) or volume.slot in wanted_slots(service):
        return False
    return not any(task.slot == volume.slot for task in tasks)


Belonging: TypeAlias = Network | Config | Secret | StackRevision | Rule


def reap_stack(
    stack: Stack, belongings: Mapping[str, Iterable[Belonging]], users: Iterable[Service | CronJob]
) -> Decision:
    """Return which rows of a removed stack to delete.

    `belongings` are the stack's rows by table, `users` the services and cron jobs of the whole
    cluster. Nothing goes before the stack's own have; what another stack's uses stays until that
    has gone, and the stack's own row with it.
    """
    others = list(users)
    if not stack.removing or any(user.stack_id == stack.id for user in others):
        return IN_ORDER
    used = {reference for user in others for reference in _references(task_spec(user))}
    rows = [(table, row) for table, of_table in belongings.items() for row in of_table]
    free = [
        (table, row)
        for table, row in rows
        if used.isdisjoint((table, name) for name in _names(row))
    ]
    deleted = [DeleteRow(table, row.id) for table, row in free]
    if len(free) == len(rows):
        deleted.append(DeleteRow("stacks", stack.id))
    return take((action,) for action in deleted)


def _references(task: TaskSpec) -> Iterable[tuple[str, str]]:
    """Yield (table, name or id) of everything that a task refers to."""
    for attachment in task.networks:
        yield "networks", attachment.network
    for config in config_references(task):
        yield "configs", config.id or config.name
    for secret in secret_references(task):
        yield "secrets", secret.id or secret.name


def _names(row: Belonging) -> set[str]:
    """Return all that a task may call a row by."""
    names = {row.id, row.spec.name}
    return {*names, family_of(row)} if isinstance(row, Config | Secret) else names


DEFAULT_HISTORY = 5
"""Ended tasks kept per slot, for people, unless the cluster's spec says another number."""


def remove(tasks: Iterable[Task]) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that have these tasks stopped and then forgotten."""
    for task in tasks:
        if task.desired_state != TASK_STATE_REMOVE:
            yield (SetDesiredState(task.id, TASK_STATE_REMOVE),)


def reap(
    service_id: str,
    service: Service | None,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    history: int,
    revisions: Iterable[Revision] = (),
) -> Decision:
    """Return what to forget of a service: all its tasks when it is gone (None).

    `nodes` holds at least those that its tasks are on; `history` is the cluster's, 0 for the
    default; `revisions` are the service's.
    """
    rows = list(tasks)
    if service is not None and service.removing and not rows:
        remembered = (DeleteRow("revisions", revision.id) for revision in revisions)
        return Decision((*remembered, DeleteRow("services", service_id)))
    slots = slots_of(rows)
    kept = max(history or DEFAULT_HISTORY, failures_counted(service))
    over = [task for task in rows if _is_over(task, nodes)]
    lost = rows if service is None else []
    return take(
        (
            *((DeleteTask(task.id),) for task in over),
            *((DeleteTask(task.id),) for slot in slots for task in _too_old(slot, kept)),
            *remove(task for task in lost if task not in over),
        )
    )


def _is_over(task: Task, nodes: Mapping[str, Node]) -> bool:
    """Say whether nobody needs the row any more.

    A task that is stopped before it had a node leaves no trace. One to be removed from a node
    that is down or gone is not waited for: should the node come back, its agent is told all
    that it shall run, and stops the rest. But one that must be alone in its slot is waited for.
    """
    if keeps_slot(task) or is_ended(task):
        return task.desired_state == TASK_STATE_REMOVE
    if not has_node(task):
        return True
    node = nodes.get(task.node_id)
    is_away = node is None or (node.status.state == NODE_STATE_DOWN and not is_alone(task))
    return task.desired_state == TASK_STATE_REMOVE and is_away


def _too_old(slot: Slot, history: int) -> list[Task]:
    """Return the ended tasks beyond the slot's history; never those its restart policy counts."""
    ended = [
        task
        for task in slot.tasks
        if is_ended(task) and not keeps_slot(task) and task.desired_state != TASK_STATE_REMOVE
    ]
    policy = slot.tasks[-1].spec.restart
    keep = max(history, history_needed(policy))
    return ended[: max(0, len(ended) - keep)]
