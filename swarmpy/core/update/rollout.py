"""Rolling updates: moves a service's slots to its current spec, a few at a time.

    batch    `parallelism` slots (1 by default), unavailable slots first
    order    stop-first: the new task is prepared while the old one stops, and starts after it;
             start-first: the old task stops once the new one is stable
    stable   the new task has been RUNNING for the `monitor` period (1 s by default). A batch ends
             when all its tasks are stable, and the next one starts `delay` later
    budgets  `max_surge` or `max_unavailable` replace batches (strategies.py)
    stateful highest ordinal first, and none below the partition; always stop-first, and the new
             task waits until the old one is known to have terminated (orchestrator/stop_first.py)
    global   down and paused nodes are skipped, and updated when they return
    failure  a new task terminates before it is stable, or is not RUNNING within the progress
             deadline (ten minutes by default). When more than `max_failure_ratio` of the slots
             have failed, the failure action applies: pause (default), rollback or continue

All state is derived from the tasks and `service.rollout`, so a new leader resumes an update.

A rollback is an update to the last known good revision (status.py), configured by `spec.rollback`.
Tasks that had not been updated yet already match that revision and are left alone. It happens only
once: if the rollback fails too, the rollout pauses. Jobs have no rollout; a new version is a new
run.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping

from swarmpy.core.model.actions import (
    Action,
    AdoptTask,
    Decision,
    SetDesiredState,
    SetRollout,
    take,
)
from swarmpy.core.model.slots import key_of
from swarmpy.core.model.task import keeps_slot
from swarmpy.core.orchestrator.stop_first import starts
from swarmpy.core.orchestrator.task_factory import is_current, may_make_tasks
from swarmpy.core.update.progress import Progress
from swarmpy.core.update.status import complete, fail
from swarmpy.core.update.strategies import has_budgets, next_batch, within_budgets
from swarmpy.core.update.update import SETTLED, Update, look
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_READY, TASK_STATE_SHUTDOWN


def roll_out(
    service: Service, tasks: Iterable[Task], nodes: Mapping[str, Node], now_ms: int
) -> Decision:
    """Return the next steps of the service's update. `tasks` are all its tasks.

    `nodes` must include the nodes of the tasks. Tasks that wait for a predecessor in their slot are
    started even if no update is in progress.
    """
    rows = list(tasks)
    if not may_make_tasks(service):
        return take(starts(rows, nodes, now_ms))
    update = look(service, rows, nodes, now_ms)
    finishing = (
        *starts(rows, nodes, now_ms),
        *_adopt(service, rows),
        *_retire(update.progress),
    )
    if not update.is_active:
        hands_over = any(entry.leaving for entry in update.progress.slots)
        return take(finishing, update.progress.next_ms if hands_over else None)
    if update.has_failed:
        return take((*finishing, fail(update)))
    if update.is_over:
        return take((*finishing, complete(update)))
    return _go_on(update, finishing)


def is_at_rest(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether no update is in progress and no task is waiting for a predecessor."""
    holders = [task for task in tasks if keeps_slot(task)]
    one_each = len({key_of(task) for task in holders}) == len(holders)
    return (
        one_each
        and service.rollout.state in SETTLED
        and all(task.spec_version == service.spec_version for task in holders)
        and not any(task.stop_first and task.status.state <= TASK_STATE_READY for task in holders)
    )


def _go_on(update: Update, finishing: Iterable[tuple[Action, ...]]) -> Decision:
    steps = (*finishing, *_begin(update))
    if has_budgets(update.config):
        return take((*steps, *within_budgets(update)), update.progress.next_ms)
    batch_ms = update.next_batch_ms
    if batch_ms is None:
        return take(steps, update.progress.next_ms)
    if batch_ms > update.now_ms:
        return take(steps, batch_ms)
    return take((*steps, *next_batch(update)))


def _begin(update: Update) -> Iterator[tuple[Action, ...]]:
    if update.service.rollout != update.status:
        yield (SetRollout(update.service.id, update.status),)


def _adopt(service: Service, tasks: Iterable[Task]) -> Iterator[tuple[Action, ...]]:
    """Yield a step for each task of an older version that already matches the current spec."""
    for task in tasks:
        older = task.spec_version < service.spec_version
        if older and keeps_slot(task) and is_current(service, task):
            yield (AdoptTask(task.id, service.spec_version),)


def _retire(progress: Progress) -> Iterator[tuple[Action, ...]]:
    """Yield the steps that stop old tasks whose replacement is stable."""
    for entry in progress.slots:
        if entry.taken_over:
            for task in entry.leaving:
                yield (SetDesiredState(task.id, TASK_STATE_SHUTDOWN),)
