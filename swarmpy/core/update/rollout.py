"""Rolling updates: moves a service's slots to its current spec, a few at a time.

    batch    `parallelism` slots (1 by default), unavailable slots first
    order    stop-first: the new task is prepared while the old one stops, and starts after it;
             start-first: the old task stops once the new one is stable
    canary   if configured, new tasks first serve a share of the requests (canary.py)
    fit      no old task is stopped for a new one that has no node, and start-first stops first
             where only the old task is in the way (fit.py)
    images   nodes pull the new images before the first old task is stopped (image_pull.py)
    stable   the new task has been RUNNING for the `monitor` period (progress.py). A batch ends
             when all its tasks are stable, and the next one starts `delay` later. By default, it
             need not wait for the ready tasks of a version that is proven on their node (update.py)
    budgets  `max_surge` or `max_unavailable` replace batches (strategies.py)
    stateful highest ordinal first, and none below the partition; always stop-first, and the new
             task waits until the old one is known to have terminated (orchestrator/stop_first.py)
    global   down and paused nodes are skipped, and updated when they return
    failure  a new task terminates before it is stable, or is not RUNNING within the progress
             deadline (ten minutes by default). When more than `max_failure_ratio` of the slots
             have failed, the failure action applies: pause (default), rollback or continue
    health   an update that was paused for tasks which keep running continues once they are healthy
    pods     a failure only stalls a Kubernetes workload's update: it is reported as paused, but
             continues within its budgets, which its failing pods use up until they are ready

All state is derived from the tasks and `service.rollout`, so a new leader resumes an update.

A rollback is an update to the last known good revision (status.py), configured by `spec.rollback`.
Tasks that had not been updated yet already match that revision and are left alone. A slot that
waits for a restart does not wait for its batch. A rollback happens only once: if it fails too, the
rollout pauses. Jobs have no rollout; a new version is a new run.
"""

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import NamedTuple

from swarmpy.core.model.actions import (
    NO_ACTION,
    Action,
    AdoptTask,
    Decision,
    ProveRevision,
    SetDesiredState,
    SetRollout,
    batch_steps,
)
from swarmpy.core.model.canary import has_active_canary
from swarmpy.core.model.service import (
    SETTLED_ROLLOUT_STATES,
    awaits_dependencies,
    awaits_health,
    is_stalled,
)
from swarmpy.core.model.slots import slot_key
from swarmpy.core.model.task import fails_check, has_failed, is_live, occupies_slot
from swarmpy.core.orchestrator.stop_first import start_steps
from swarmpy.core.orchestrator.task_factory import can_create_tasks, is_current
from swarmpy.core.update.canary import canary_steps, is_canary_due, start_canary
from swarmpy.core.update.fit import Fit
from swarmpy.core.update.image_pull import (
    NodeSelector,
    pull_deadline_ms,
    pull_failure,
    required_pull,
)
from swarmpy.core.update.progress import UpdateProgress
from swarmpy.core.update.status import (
    complete_update,
    end_stall,
    fail_update,
    has_recovered,
    postponed_rollback,
    review_stall,
)
from swarmpy.core.update.strategies import (
    Replacement,
    due_replacements,
    has_budgets,
    may_stop_first,
    start_first,
    stop_first,
)
from swarmpy.core.update.update import Update, current_update, deadline_ms, stops_at_crashes
from swarmpy.pb.objects_pb2 import Node, Revision, RolloutStatus, Service, Task
from swarmpy.pb.types_pb2 import FAILURE_ACTION_CONTINUE, TASK_STATE_READY, TASK_STATE_SHUTDOWN

UNPLACEABLE_MS = 5000
"""How long a definite obstacle must last to fail an update. Other changes may be about to begin."""
RECHECK_MS = 1000
"""Capacity on other nodes does not wake an update. After `UNPLACEABLE_MS`, that is the interval."""


class ClusterLookup(NamedTuple):
    """What an update needs to know about the rest of the swarm, computed only when it does."""

    pull_nodes: NodeSelector
    canary_obstacle: Callable[[Service], str]
    check_fit: Callable[[Update, Sequence[Replacement]], Fit]
    calm_since_ms: Callable[[Service], float]
    """Since when the services in its `depends_on` have been available."""
    has_crashes: Callable[[Service], bool] = lambda _: False
    """Whether probation.py holds crashes against its current version, and has yet to decide."""
    restarted_revision: Callable[[Service], Revision | None] = lambda _: None
    """The working revision on probation that its current version merely restarts, if any."""


NO_LOOKUP = ClusterLookup(
    lambda _service, _slots: [], lambda _service: "", lambda _update, due: Fit(due), lambda _: 0
)


def roll_out(
    service: Service,
    tasks: Iterable[Task],
    nodes: Mapping[str, Node],
    now_ms: int,
    *,
    is_delayed: bool = False,
    lookup: ClusterLookup = NO_LOOKUP,
) -> Decision:
    """Return the next steps of the service's update. `tasks` are all its tasks.

    `nodes` must include the nodes of the tasks. Tasks that wait for a predecessor in their slot are
    started even if no update is in progress. `is_delayed` holds the update, as a pause does.
    """
    all_tasks = list(tasks)
    if _is_up_to_date(service, all_tasks):
        return NO_ACTION
    if not can_create_tasks(service):
        return batch_steps(start_steps(all_tasks, nodes, now_ms))
    has_failures = any(has_failed(task) or fails_check(task) for task in all_tasks)
    calm_ms = lookup.calm_since_ms(service) if has_failures else 0
    update = current_update(service, all_tasks, nodes, now_ms, calm_ms)
    cleanup = (*start_steps(all_tasks, nodes, now_ms), *_adopt(service, all_tasks))
    if has_active_canary(service):
        return batch_steps((*cleanup, *canary_steps(update)), update.progress.next_ms)
    if is_canary_due(update) and update.is_active and not is_delayed:
        return batch_steps((*cleanup, start_canary(update, lookup.canary_obstacle(service))))
    cleanup = (*cleanup, *_retire(update.progress))
    if is_delayed or not update.is_active:
        return _hold(update, lookup, cleanup)
    review = review_stall(update) if is_stalled(update.status) else NO_ACTION
    decision = review if review.actions else _continue(update, lookup, cleanup)
    times = filter(None, (decision.requeue_at_ms, review.requeue_at_ms))
    return replace(decision, requeue_at_ms=min(times, default=None))


def _continue(
    update: Update, lookup: ClusterLookup, cleanup: tuple[tuple[Action, ...], ...]
) -> Decision:
    if update.has_failed and not is_stalled(update.status):
        return batch_steps((*cleanup, _fail(update, lookup)))
    if update.outdated and stops_at_crashes(update.service) and lookup.has_crashes(update.service):
        return batch_steps((*cleanup, *_record_status(update)), update.progress.next_ms)
    fit = lookup.check_fit(update, due_replacements(update))
    if fit.obstacle:
        return _await_node(update, fit, cleanup)
    update = _with_obstacle(update, "")
    if is_stalled(update.status) and update.config.failure_action == FAILURE_ACTION_CONTINUE:
        return batch_steps((*cleanup, (end_stall(update),)))
    if update.is_finished:
        return batch_steps((*cleanup, complete_update(update)))
    stops = may_stop_first(update) or not all(one.starts_first for one in fit.replacements)
    pulling = _await_images(update, lookup.pull_nodes, cleanup) if stops else None
    return pulling or _advance(update, fit.replacements, cleanup)


def _fail(update: Update, lookup: ClusterLookup) -> tuple[Action, ...]:
    """A version that has started before is not rolled back because its restart fails."""
    if restarted := lookup.restarted_revision(update.service):
        return (ProveRevision(update.service.id, restarted),)  # the next decision fails it
    return fail_update(update)


def _hold(
    update: Update, lookup: ClusterLookup, cleanup: tuple[tuple[Action, ...], ...]
) -> Decision:
    """Wait for a user, a dependency or a volume's move. An impossible move is an obstacle."""
    service = update.service
    if update.is_active and not awaits_dependencies(service):
        fit = lookup.check_fit(update, due_replacements(update)) if service.volume_error else Fit()
        if fit.obstacle:
            return _await_node(update, fit, cleanup)
        if update.status.unplaceable:
            cleanup = (*cleanup, *_record_status(_with_obstacle(update, "")))
    if has_recovered(update):
        return batch_steps((*cleanup, (end_stall(update),)))
    if rollback := postponed_rollback(update):
        return batch_steps((*cleanup, rollback))
    has_superseded = any(entry.superseded for entry in update.progress.slots)
    is_watched = has_superseded or awaits_health(service)
    return batch_steps(cleanup, update.progress.next_ms if is_watched else None)


def _await_node(update: Update, fit: Fit, cleanup: Iterable[tuple[Action, ...]]) -> Decision:
    """Store why a new task has no node, and fail the update if that has lasted too long."""
    update = _with_obstacle(update, fit.obstacle)
    since_ms = max(update.status.unplaceable_since_ms, update.status.resumed_at_ms)
    waited_ms = update.now_ms - since_ms
    is_overdue = bool(update.outdated) and waited_ms >= deadline_ms(update.config)
    is_failure = is_overdue or (fit.is_definite and waited_ms >= UNPLACEABLE_MS)
    if is_failure and not is_stalled(update.status):
        cause = f"the new version cannot be placed: {fit.obstacle}"
        return batch_steps((*cleanup, fail_update(update, cause)))
    recheck_ms = RECHECK_MS if waited_ms < UNPLACEABLE_MS else UNPLACEABLE_MS
    limits_ms = (waited_ms + recheck_ms, UNPLACEABLE_MS, deadline_ms(update.config))
    due_ms = since_ms + min(limit_ms for limit_ms in limits_ms if limit_ms > waited_ms)
    due_ms = min(due_ms, update.progress.next_ms or due_ms)
    return batch_steps((*cleanup, *_record_status(update)), due_ms)


def _with_obstacle(update: Update, obstacle: str) -> Update:
    if obstacle == update.status.unplaceable:
        return update
    status = RolloutStatus()
    status.CopyFrom(update.status)
    status.unplaceable = obstacle
    status.unplaceable_since_ms = (status.unplaceable_since_ms or update.now_ms) if obstacle else 0
    return replace(update, status=status)


def is_rollout_idle(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether no update is in progress and no task is waiting for a predecessor."""
    holders = [task for task in tasks if occupies_slot(task)]
    one_each = len({slot_key(task) for task in holders}) == len(holders)
    return (
        one_each
        and service.rollout.state in SETTLED_ROLLOUT_STATES
        and all(task.spec_version == service.spec_version for task in holders)
        and not any(task.stop_first and task.status.state <= TASK_STATE_READY for task in holders)
    )


def _is_up_to_date(service: Service, tasks: list[Task]) -> bool:
    """Return whether there is certainly nothing to do, without computing each slot's progress."""
    return is_rollout_idle(service, tasks) and all(
        is_live(task) and is_current(service, task) for task in tasks if occupies_slot(task)
    )


def _advance(
    update: Update, replacements: Iterable[Replacement], cleanup: Iterable[tuple[Action, ...]]
) -> Decision:
    steps = [*cleanup, *_record_status(update)]
    for slot, starts_first in replacements:
        steps.append((start_first if starts_first else stop_first)(update, slot))
    batch_ms = None if has_budgets(update.config) else update.next_batch_ms
    is_early = batch_ms is not None and batch_ms > update.now_ms
    return batch_steps(steps, batch_ms if is_early else update.progress.next_ms)


def _await_images(
    update: Update, select_nodes: NodeSelector, cleanup: Iterable[tuple[Action, ...]]
) -> Decision | None:
    """Start, await or fail the pull of the new images. Return None if tasks may be replaced."""
    pull = required_pull(update, select_nodes)
    if pull is not None and (failure := pull_failure(update, pull)):
        return batch_steps((*cleanup, fail_update(update, failure)))
    if pull is None or pull.complete:
        return None
    status = RolloutStatus()
    status.CopyFrom(update.status)
    status.image_pull.CopyFrom(pull)
    due_ms = min(filter(None, (pull_deadline_ms(update, pull), update.progress.next_ms)))
    return batch_steps((*cleanup, *_record_status(replace(update, status=status))), due_ms)


def _record_status(update: Update) -> Iterator[tuple[Action, ...]]:
    if update.service.rollout != update.status:
        yield (SetRollout(update.service.id, update.status),)


def _adopt(service: Service, tasks: Iterable[Task]) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each task of an older version that already matches the current spec."""
    for task in tasks:
        older = task.spec_version < service.spec_version
        if older and occupies_slot(task) and is_current(service, task):
            yield (AdoptTask(task.id, service.spec_version),)


def _retire(progress: UpdateProgress) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that stop old tasks whose replacement is stable."""
    for entry in progress.slots:
        if entry.is_stable:
            for task in entry.superseded:
                yield (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)
