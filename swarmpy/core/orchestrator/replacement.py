"""Replaces tasks outside of a rolling update: for a migration, and after a failed update.

A migration is a service that another one awaits to completion. Running is no success for it, so it
has no rollout. Like a job, each new version runs once, and a version that a rollback restores does
not run at all.

If a failed update leaves a service without a ready task, or with tasks that crash while they get
traffic, those slots get the previous version again and the update stays paused. With the failure
action rollback, all updated slots do, and the rollback follows. The data must be unchanged
(storage/changed_data.py), both before the new tasks are stopped and after they have exited. A
Kubernetes workload is left to its operator, because its clients expect its failing pod to stay.
"""

from collections.abc import Iterator, Mapping, Sequence

from swarmpy.core.model import events
from swarmpy.core.model.actions import (
    NO_ACTION,
    Action,
    AdoptTask,
    CreateTask,
    Decision,
    SetDesiredState,
    SetRollout,
    StartAt,
    batch_steps,
)
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import (
    SETTLED_ROLLOUT_STATES,
    awaits_dependencies,
    is_bare,
    is_skipped,
    rolls_back_on_failure,
    rules_of,
)
from swarmpy.core.model.slots import Slot, occupied_slots
from swarmpy.core.model.task import (
    fails_check,
    has_completed,
    has_failed,
    has_node,
    is_live,
    is_running,
    is_still_starting,
    is_up,
    occupies_slot,
    ran_ms,
    readiness_since_ms,
    should_run,
    since_ms,
    unhealthy_since_ms,
)
from swarmpy.core.orchestrator.previous_version import previous_task, previous_version
from swarmpy.core.orchestrator.restart import BACKOFF_RESET_MS
from swarmpy.core.orchestrator.stop_first import (
    HELD_FOR_DATA_MS,
    HELD_INDEFINITELY_MS,
    hold_for_predecessors,
    is_held_for_data,
    start_steps,
    stop_deadline_ms,
)
from swarmpy.core.orchestrator.task_factory import (
    can_create_tasks,
    is_current,
    near_data_of,
    new_task,
)
from swarmpy.core.storage.changed_data import assess, may_still_write
from swarmpy.core.update.progress import SHORT_MONITOR_MS
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    Node,
    RolloutStatus,
    Service,
    Task,
)
from swarmpy.pb.types_pb2 import TASK_STATE_SHUTDOWN


def update_migration(
    service: Service,
    tasks: Sequence[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    is_delayed: bool = False,
) -> Decision:
    """Return the actions that run a migration's current version. `tasks` are all its tasks."""
    if service.removing:
        return NO_ACTION
    steps = list(start_steps(tasks, nodes, now_ms))
    if service.rollout.state not in SETTLED_ROLLOUT_STATES:  # from before it was awaited
        steps.append((SetRollout(service.id, RolloutStatus()),))
    if is_skipped(service):
        steps += (
            (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)
            for task in tasks
            if occupies_slot(task) and not (has_completed(task) and is_current(service, task))
        )
        return batch_steps(steps)
    may_run = not (is_delayed or service.paused) and can_create_tasks(service)
    for slot in _reachable_slots(tasks, nodes):
        current = [task for task in slot.holders if is_current(service, task)]
        steps += (
            (AdoptTask(task.id, service.spec_version),)
            for task in current
            if task.spec_version < service.spec_version
        )
        if may_run and not current:
            steps.append(_replace(service, slot, now_ms))
    return batch_steps(steps)


def fall_back(
    service: Service, tasks: Sequence[Task], nodes: Mapping[str, Node], now_ms: int
) -> Decision:
    """Return the actions that start the previous version where a failed update fails requests."""
    if ended := _end_holds(service, tasks, nodes, now_ms):
        return batch_steps(ended)
    rollout = service.rollout
    if not _may_fall_back(service, tasks, now_ms):
        return NO_ACTION
    up = (task for task in tasks if is_up(task, nodes.get(task.node_id)))
    is_down_now = all(fails_check(task) and is_current(service, task) for task in up)
    replaces_all = is_down_now or rollout.has_crash_loop or rolls_back_on_failure(service)
    failing = [
        slot
        for slot in _reachable_slots(tasks, nodes)
        if any(is_current(service, task) for task in slot.holders)
        and (replaces_all or _crashed_under_traffic(service, slot))
    ]
    previous = previous_version(service, tasks) if failing else None
    if previous is None or _has_never_worked(previous, tasks):
        return NO_ACTION
    steps: list[tuple[Action, ...]] = []
    unserved = []
    for slot in failing:
        new = [task for task in slot.holders if is_current(service, task)]
        if not any(should_run(task) and task not in new for task in slot.holders):
            unserved.append(slot)
        elif not is_down_now:
            steps.append(tuple(SetDesiredState(task.id, TASK_STATE_SHUTDOWN) for task in new))
    if steps:
        steps[0] = (*steps[0], _takeover_event(service))
    return batch_steps((*steps, *start_previous(service, previous, unserved, tasks, nodes, now_ms)))


def _has_never_worked(version: Service, tasks: Sequence[Task]) -> bool:
    """Return whether a first version is still starting, so that it is no better than a new one."""
    own = [x for x in tasks if x.spec_version == version.spec_version and should_run(x)]
    return not version.proven_version and bool(own) and all(map(is_still_starting, own))


def is_being_rolled_back(
    service: Service, task: Task, tasks: Sequence[Task], nodes: Mapping[str, Node], now_ms: int
) -> bool:
    """Return whether the previous version is about to take over from a task that has failed."""
    state = service.rollout.state
    if not is_current(service, task):
        return state == ROLLOUT_STATE_ROLLING_BACK
    is_updating = state == ROLLOUT_STATE_UPDATING and not service.paused
    if not (is_updating or _may_fall_back(service, tasks, now_ms)):
        return False
    has_previous = 0 < service.proven_version < task.spec_version
    if not has_previous or previous_task(service, tasks) is None:
        return False
    return assess(service, tasks, nodes).obstacle is None


def _may_fall_back(service: Service, tasks: Sequence[Task], now_ms: int) -> bool:
    """An outage after the new version has worked has another cause."""
    rollout = service.rollout
    if rollout.state != ROLLOUT_STATE_PAUSED or service.removing or is_bare(service):
        return False
    current = (task for task in tasks if is_current(service, task))
    has_worked = not rollout.has_crash_loop and any(_was_stable(task, now_ms) for task in current)
    return rules_of(service.spec).reverts_failures and not has_worked


def start_previous(
    service: Service,
    previous: Service,
    slots: Sequence[Slot],
    tasks: Sequence[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
) -> list[tuple[Action, ...]]:
    """Return the next steps towards the previous version in these slots, if the data allows it."""
    if not slots:
        return []
    found = assess(service, tasks, nodes)
    if not found.is_allowed:
        return [(request,) for request in found.requests]
    if may_still_write(service, tasks):
        return [_replace(previous, slot, now_ms, is_held=True) for slot in slots]
    first, *others = (_replace(previous, slot, now_ms) for slot in slots)
    return [(*first, _takeover_event(service)), *others]


def _end_holds(
    service: Service, tasks: Sequence[Task], nodes: Mapping[str, Node], now_ms: int
) -> list[tuple[Action, ...]]:
    """Start the held tasks of the previous version, or give their slots back to the current one."""
    held = [task for task in tasks if is_held_for_data(task) and should_run(task) and is_live(task)]
    if not held:
        return []
    releases = [(StartAt(task.id, HELD_INDEFINITELY_MS),) for task in held]  # see `start_steps`
    if all(is_current(service, task) for task in held):
        return [*releases]  # a user has rolled back
    found = assess(service, tasks, nodes)
    if found.is_allowed:
        return [*releases, (_takeover_event(service),)]
    if found.is_pending or awaits_dependencies(service) or not can_create_tasks(service):
        return [(request,) for request in found.requests]
    slots = (slot for slot in _reachable_slots(tasks, nodes) if slot.holders[-1] in held)
    return [_replace(service, slot, now_ms) for slot in slots]


def _takeover_event(service: Service) -> Action:
    message = "the previous version takes over while the update stays paused"
    return events.service_event(service, "PreviousVersionStarted", message, warning=True)


def _crashed_under_traffic(service: Service, slot: Slot) -> bool:
    return any(
        task.spec_version == service.spec_version
        and has_failed(task)
        and ran_ms(task) >= SHORT_MONITOR_MS
        and since_ms(task) >= service.rollout.resumed_at_ms
        for task in slot.tasks
    )


def _reachable_slots(tasks: Sequence[Task], nodes: Mapping[str, Node]) -> Iterator[Slot]:
    """Yield the occupied slots, except those of a global service on down nodes."""
    return (slot for slot in occupied_slots(tasks).values() if not is_down(nodes.get(slot.node_id)))


def _replace(
    version: Service, slot: Slot, now_ms: int, *, is_held: bool = False
) -> tuple[Action, ...]:
    """Stop the slot's tasks, and create one of `version` that starts after they have terminated."""
    stopping = [task for task in slot.tasks if is_live(task) and has_node(task)]
    task = new_task(
        version,
        slot=slot.number,
        node_id=slot.node_id,
        start_after_ms=stop_deadline_ms(stopping, now_ms) if stopping else 0,
        stop_first=bool(stopping),
    )
    if is_held:
        task.start_after_ms, task.stop_first = HELD_FOR_DATA_MS, True
    return (
        *(SetDesiredState(holder.id, TASK_STATE_SHUTDOWN) for holder in slot.holders),
        CreateTask(hold_for_predecessors(near_data_of(task, slot.tasks[-1]), slot.tasks)),
    )


def _was_stable(task: Task, now_ms: int) -> bool:
    """Return whether a task has been ready for long enough to rule out a crash loop."""
    if fails_check(task):
        healthy_ms = unhealthy_since_ms(task) - task.status.started_at_ms
        return task.status.failing_checks[0].was_healthy and healthy_ms >= BACKOFF_RESET_MS
    if not is_running(task):
        return not task.status.unready and ran_ms(task) >= BACKOFF_RESET_MS
    if task.status.unready:
        return readiness_since_ms(task) - since_ms(task) >= BACKOFF_RESET_MS
    return now_ms - readiness_since_ms(task) >= BACKOFF_RESET_MS
