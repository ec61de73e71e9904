"""Applies the restart policy: replaces tasks that terminated on their own.

    condition     any (the default, regardless of the exit code), on-failure or none
    delay         before the first restart. By default the first is immediate and the second waits
                  0.25 s. The replacement is created and prepared at once, and starts after the
                  delay. A rejected task is only replaced after the delay; otherwise a missing
                  image would be pulled in a tight loop
    backoff       the delay doubles with each consecutive failure, up to max_delay (300 s by
                  default); it resets when a task stays up for 60 s
    max_attempts  restarts per slot, 0 for unlimited; with a window, only those within the window
                  before the latest termination count
    jobs          are also limited by the failed tasks of the whole run (model/job_status.py)
    bare tasks    are never replaced, whatever their policy (standalone.py)

All state is derived from the slot's tasks of the same service version: a delay is the
replacement's `start_after_ms`, and a count is a number of stored tasks. A new leader therefore
continues where the previous one stopped. The reaper keeps the tasks needed (`history_needed`).

A terminated task either gets a replacement and the desired state SHUTDOWN, or gets COMPLETE. In
that case it keeps its slot, and only an update fills the slot again.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from math import ceil, log2

from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, CreateTask, Decision, SetDesiredState, take
from swarmpy.core.model.job_status import no_more_tries
from swarmpy.core.model.service import is_bare, is_job
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import (
    has_completed,
    has_failed,
    is_ended,
    ran_ms,
    since_ms,
    wants_to_run,
)
from swarmpy.core.orchestrator.stop_first import waiting
from swarmpy.core.orchestrator.task_factory import successor
from swarmpy.pb.objects_pb2 import Service, Task
from swarmpy.pb.types_pb2 import (
    RESTART_CONDITION_ANY,
    RESTART_CONDITION_NONE,
    TASK_STATE_COMPLETE,
    TASK_STATE_REJECTED,
    TASK_STATE_SHUTDOWN,
    RestartPolicy,
)

SECOND_DELAY_S = 0.25
"""The default base delay. Longer costs availability; shorter puts more load on the node."""
DEFAULT_MAX_DELAY_S = 300.0
STAYED_UP_MS = 60_000
"""A task that runs this long resets the count of consecutive failures."""


def restart(service: Service, tasks: Iterable[Task], now_ms: int) -> Decision:
    """Return the restart decisions for the terminated tasks of `service`."""
    if service.removing:
        return Decision()
    rows = list(tasks)
    of_all = no_more_tries(service, rows) or ("it is a bare pod" if is_bare(service) else "")
    ended = [
        _Ended(task, before, _refusal(task, before) or of_all, slot.tasks)
        for slot in slots_of(rows)
        for place, task in enumerate(slot.tasks)
        if is_ended(task) and wants_to_run(task)
        for before in [_before(task, slot.tasks[:place])]
    ]
    return take(
        (_settle(service, one, now_ms) for one in ended if one.due_ms <= now_ms),
        look_again_ms=min((one.due_ms for one in ended if one.due_ms > now_ms), default=None),
    )


def may_end(service: Service, task: Task) -> bool:
    """Return whether exit code 0 completes this task, as opposed to causing a restart."""
    meant_to = is_job(service) or is_bare(service)
    return meant_to or task.spec.restart.condition != RESTART_CONDITION_ANY


def history_needed(policy: RestartPolicy) -> int:
    """Return how many terminated tasks per slot must be kept to evaluate the policy."""
    if policy.condition == RESTART_CONDITION_NONE:
        return 0
    doublings = max(0, ceil(log2(_max_delay_s(policy) / _delay_s(policy))))
    return max(policy.max_attempts, doublings + _at_once(policy)) + 1


def delay_ms(policy: RestartPolicy, failures: int) -> int:
    """Return the restart delay after `failures` consecutive failures (at least 1)."""
    waits = failures - _at_once(policy)
    if not waits:
        return 0
    doubled = _delay_s(policy) * 2.0 ** min(waits - 1, 62)
    return int(min(doubled, _max_delay_s(policy)) * 1000)


@dataclass(frozen=True, slots=True)
class _Ended:
    """A terminated task whose restart has not been decided yet."""

    task: Task
    before: list[Task]
    refusal: str
    """Why it must not be restarted, or ""."""
    in_slot: tuple[Task, ...]
    """Every task of its slot."""

    @property
    def failures(self) -> int:
        """The number of consecutive failures, including this one."""
        return _in_a_row([*self.before, self.task])

    @property
    def due_ms(self) -> int:
        """When to decide, or 0 for immediately."""
        if self.task.status.state != TASK_STATE_REJECTED or self.refusal:
            return 0
        return since_ms(self.task) + delay_ms(self.task.spec.restart, self.failures)


def _settle(service: Service, ended: _Ended, now_ms: int) -> tuple[Action, ...]:
    task, failures = ended.task, ended.failures
    if has_completed(task) and may_end(service, task):
        return (SetDesiredState(task.id, TASK_STATE_COMPLETE),)
    if ended.refusal:
        given_up = _gave_up(task, ended.refusal)
        return (SetDesiredState(task.id, TASK_STATE_COMPLETE), given_up)
    waited = task.status.state == TASK_STATE_REJECTED
    wait_ms = 0 if waited else delay_ms(task.spec.restart, failures)
    return (
        SetDesiredState(task.id, TASK_STATE_SHUTDOWN),
        CreateTask(waiting(successor(task, start_after_ms=now_ms + wait_ms), ended.in_slot)),
        _restarting(task, wait_ms, failures),
    )


def _before(task: Task, older: Iterable[Task]) -> list[Task]:
    """Return the earlier terminated tasks that count for this task's policy, oldest first.

    Tasks that a manager stopped are not failures and are excluded.
    """
    return [
        other
        for other in older
        if (other.spec_version, other.job_iteration) == (task.spec_version, task.job_iteration)
        and (has_failed(other) or has_completed(other))
    ]


def _refusal(task: Task, before: list[Task]) -> str:
    """Return why the policy does not allow another restart, or ""."""
    policy = task.spec.restart
    if policy.condition == RESTART_CONDITION_NONE:
        return "the restart condition is none"
    if not policy.max_attempts:
        return ""
    oldest_ms = since_ms(task) - int(policy.window_s * 1000) if policy.window_s else 0
    attempts = sum(since_ms(other) >= oldest_ms for other in before)
    if attempts < policy.max_attempts:
        return ""
    return f"the restart limit was reached (attempts: {attempts})"


def _in_a_row(ended: Iterable[Task]) -> int:
    failures = 0
    for task in ended:
        failures = 1 if ran_ms(task) >= STAYED_UP_MS else failures + 1
    return failures


def _at_once(policy: RestartPolicy) -> int:
    """Return how many consecutive restarts have no delay."""
    return 0 if policy.delay_s else 1


def _delay_s(policy: RestartPolicy) -> float:
    return policy.delay_s or SECOND_DELAY_S


def _max_delay_s(policy: RestartPolicy) -> float:
    return max(policy.max_delay_s or DEFAULT_MAX_DELAY_S, _delay_s(policy))


def _restarting(task: Task, wait_ms: int, failures: int) -> Action:
    row = "" if failures == 1 else f" ({failures} times in a row)"
    when = f"in {events.seconds(wait_ms)}" if wait_ms else "now"
    message = f"{events.why_ended(task)}{row}; restarting {when}"
    failed = has_failed(task)
    return events.of_task(task, "TaskFailed" if failed else "TaskEnded", message, warning=failed)


def _gave_up(task: Task, refusal: str) -> Action:
    message = f"{events.why_ended(task)}; not restarting: {refusal}"
    return events.of_task(task, "RestartGivenUp", message, warning=True)
