"""Applies the restart policy: replaces tasks that terminated on their own.

    condition     any (the default, regardless of the exit code), on-failure or none
    delay         before the first restart. By default the first is immediate and the second waits
                  0.25 s. The replacement is created and prepared at once, and starts after the
                  delay. A rejected task is only replaced after the delay; otherwise a missing
                  image would be pulled in a tight loop
    backoff       the delay doubles with each consecutive failure, up to max_delay (60 s by
                  default); it resets when a task stays up for 60 s
    max_attempts  restarts per slot, 0 for unlimited; with a window, only those within the window
                  before the latest termination count
    jobs          are also limited by the failed tasks of the whole run (model/job_status.py)
    bare tasks    are not replaced (standalone.py), except to retry a Kubernetes pod's pull

All state is derived from the slot's tasks of the same service version: a delay is the
replacement's `start_after_ms`, and a count comes from stored tasks. A new leader therefore
continues where the previous one stopped. The reaper keeps the tasks needed (`history_needed`).
kept_containers.py decides whether the replacement gets a new container.
An agent without a leader applies the same policy in place (container/restarts/offline_restart.py).

A terminated task either gets a replacement and the desired state SHUTDOWN, or gets COMPLETE. In
that case it keeps its slot, and only an update fills the slot again.
"""

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from math import ceil, log2

from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, CreateTask, Decision, SetDesiredState, batch_steps
from swarmpy.core.model.job_status import retry_blocked_reason
from swarmpy.core.model.service import has_orphaned_pods, is_bare, may_complete, run_once_hint
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import (
    awaits_restart,
    has_completed,
    has_failed,
    is_terminated,
    is_unstarted_pod,
    last_node_id,
    ran_ms,
    should_run,
    since_ms,
)
from swarmpy.core.orchestrator.kept_containers import is_replacement, reuse_after_exit
from swarmpy.core.orchestrator.stop_first import hold_for_predecessors
from swarmpy.core.orchestrator.task_factory import successor
from swarmpy.pb.objects_pb2 import PreviousAttempt, Service, Task, TaskStatus
from swarmpy.pb.types_pb2 import (
    RESTART_CONDITION_NONE,
    TASK_STATE_COMPLETE,
    TASK_STATE_REJECTED,
    TASK_STATE_SHUTDOWN,
    RestartPolicy,
)

DEFAULT_BASE_DELAY_S = 0.25
"""The default base delay. Longer costs availability; shorter puts more load on the node."""
DEFAULT_MAX_DELAY_S = 60.0
"""As in the Docker Engine."""
BACKOFF_RESET_MS = 60_000
"""A task that runs this long resets the count of consecutive failures."""


def restart(service: Service, tasks: Iterable[Task], now_ms: int) -> Decision:
    """Return the restart decisions for the terminated tasks of `service`."""
    all_tasks = list(tasks)
    if service.removing or not any(map(awaits_restart, all_tasks)):
        return Decision()
    service_reason = retry_blocked_reason(service, all_tasks)
    terminated = [
        _TerminatedTask(
            task,
            before,
            _no_restart_reason(task, before) or service_reason or _bare_reason(service, task),
            slot.tasks,
        )
        for slot in slots_of(all_tasks)
        for index, task in enumerate(slot.tasks)
        if is_terminated(task) and should_run(task)
        for before in [_earlier_attempts(task, slot.tasks[:index])]
    ]
    return batch_steps(
        (_decide_restart(service, entry, now_ms) for entry in terminated if entry.due_ms <= now_ms),
        requeue_at_ms=min(
            (entry.due_ms for entry in terminated if entry.due_ms > now_ms), default=None
        ),
    )


def history_needed(policy: RestartPolicy) -> int:
    """Return how many terminated tasks per slot must be kept to evaluate the policy."""
    if policy.condition == RESTART_CONDITION_NONE:
        return 0
    doublings = max(0, ceil(log2(_max_delay_s(policy) / _delay_s(policy))))
    return max(policy.max_attempts, doublings + _immediate_restarts(policy)) + 1


def delay_ms(policy: RestartPolicy, failures: int) -> int:
    """Return the restart delay after `failures` consecutive failures (at least 1)."""
    waits = failures - _immediate_restarts(policy)
    if not waits:
        return 0
    doubled = _delay_s(policy) * 2.0 ** min(waits - 1, 62)
    return int(min(doubled, _max_delay_s(policy)) * 1000)


def count_failure(failures: int, duration_ms: int) -> int:
    """Return the number of consecutive failures after one more run of this duration has ended."""
    return 1 if duration_ms >= BACKOFF_RESET_MS else failures + 1


def policy_refusal(policy: RestartPolicy, attempts_ms: Iterable[int], ended_ms: int) -> str:
    """Return why the policy does not allow a restart after an exit at `ended_ms`, or "".

    `attempts_ms` are the times of the earlier exits that led to a restart.
    """
    if policy.condition == RESTART_CONDITION_NONE:
        return "the restart condition is none"
    if not policy.max_attempts:
        return ""
    oldest_ms = ended_ms - int(policy.window_s * 1000) if policy.window_s else 0
    attempts = sum(at_ms >= oldest_ms for at_ms in attempts_ms)
    if attempts < policy.max_attempts:
        return ""
    return f"the restart limit was reached (attempts: {attempts})"


def uses_attempt(status: TaskStatus) -> bool:
    """Return whether a task's end counts for `max_attempts`.

    A host shutdown does not, and neither does a reused container that fails its trial.
    """
    return not (status.host_shutdown or status.offline_restarts.is_on_trial)


@dataclass(frozen=True, slots=True)
class _TerminatedTask:
    """A terminated task whose restart has not been decided yet."""

    task: Task
    earlier: list[Task]
    no_restart_reason: str
    """Why it must not be restarted, or ""."""
    slot_tasks: tuple[Task, ...]
    """Every task of its slot."""

    @property
    def failures(self) -> int:
        """The number of consecutive failures, including this one."""
        # The reaper deletes the oldest tasks, so continue from the counts that replacements record.
        recorded = {one.previous.task_id: one.previous.failures for one in self.slot_tasks}
        failures = 0
        for task in self.earlier:
            failures = recorded.get(task.id) or count_failure(failures, ran_ms(task))
        return count_failure(failures, ran_ms(self.task))

    @property
    def due_ms(self) -> int:
        """When to decide, or 0 for immediately."""
        if self.task.status.state != TASK_STATE_REJECTED or self.no_restart_reason:
            return 0
        return since_ms(self.task) + delay_ms(self.task.spec.restart, self.failures)


def _decide_restart(
    service: Service, terminated: _TerminatedTask, now_ms: int
) -> tuple[Action, ...]:
    task, failures = terminated.task, terminated.failures
    if has_completed(task) and may_complete(service, task):
        return (SetDesiredState(task.id, TASK_STATE_COMPLETE),)
    if terminated.no_restart_reason:
        event = _no_restart_event(task, terminated.no_restart_reason)
        return (SetDesiredState(task.id, TASK_STATE_COMPLETE), event)
    waited = task.status.state == TASK_STATE_REJECTED
    wait_ms = 0 if waited else delay_ms(task.spec.restart, failures)
    replacement = successor(task)
    replacement.last_node_id = node_id = last_node_id(task)
    if task.slot and (failures == 1 or task.node_id != node_id):
        replacement.predecessor_node_id = node_id  # that node has the images
    has_stayed_up = ran_ms(task) >= BACKOFF_RESET_MS
    container_events = reuse_after_exit(
        service, task, replacement, has_stayed_up=has_stayed_up, now_ms=now_ms
    )
    if is_replacement(replacement):
        wait_ms = 0
    replacement.start_after_ms = replacement.start_after_ms or now_ms + wait_ms  # unless it is held
    replacement.previous.CopyFrom(_as_previous_attempt(terminated, wait_ms))
    return (
        SetDesiredState(task.id, TASK_STATE_SHUTDOWN),
        CreateTask(hold_for_predecessors(replacement, terminated.slot_tasks)),
        _restart_event(task, wait_ms, failures),
        *container_events,
        *_run_once_event(service, task),
    )


def _run_once_event(service: Service, task: Task) -> Iterator[Action]:
    """Yield the advice for the first of a slot's consecutive exits with code 0."""
    if task.previous.state != TASK_STATE_COMPLETE and (hint := run_once_hint(service, task)):
        yield events.task_event(task, "CompletedTaskRestarted", hint, warning=True)


def _as_previous_attempt(terminated: _TerminatedTask, wait_ms: int) -> PreviousAttempt:
    task, limit = terminated.task, terminated.task.spec.restart.max_attempts
    runs = task.status.offline_restarts.count + (task.status.state != TASK_STATE_REJECTED)
    attempts_ms = list(_attempts_ms(task, terminated.earlier))
    attempts_ms += [since_ms(task)] if uses_attempt(task.status) else []
    return PreviousAttempt(
        task_id=task.id,
        restarts=task.previous.restarts + runs,
        state=task.status.state,
        exit_code=task.status.exit_code,
        error=task.status.error,
        cause=task.status.cause,
        started_at_ms=task.status.started_at_ms,
        ended_at_ms=since_ms(task),
        delay_ms=wait_ms,
        failures=terminated.failures,
        attempts_ms=attempts_ms[-limit:] if limit else (),
    )


def _earlier_attempts(task: Task, older: Iterable[Task]) -> list[Task]:
    """Return the earlier terminated tasks that count for this task's policy, oldest first.

    Tasks that a manager or a host shutdown stopped are not failures and are excluded.
    """
    return [
        other
        for other in older
        if (other.spec_version, other.job_iteration) == (task.spec_version, task.job_iteration)
        and (has_failed(other) or has_completed(other))
        and not other.status.host_shutdown
    ]


def _bare_reason(service: Service, task: Task) -> str:
    has_no_controller = is_bare(service) or has_orphaned_pods(service)
    return "it is a bare pod" if has_no_controller and not is_unstarted_pod(task) else ""


def _no_restart_reason(task: Task, before: list[Task]) -> str:
    """Return why the policy does not allow another restart, or ""."""
    attempts_ms = _attempts_ms(task, before) if uses_attempt(task.status) else ()
    return policy_refusal(task.spec.restart, attempts_ms, since_ms(task))


def _attempts_ms(task: Task, before: Iterable[Task]) -> Iterator[int]:
    """Yield the times of the exits before the task's termination that led to a restart."""
    for other in before:
        yield from other.status.offline_restarts.attempts_ms
        if uses_attempt(other.status):
            yield since_ms(other)
    yield from task.status.offline_restarts.attempts_ms


def _immediate_restarts(policy: RestartPolicy) -> int:
    """Return how many consecutive restarts have no delay."""
    return 0 if policy.delay_s else 1


def _delay_s(policy: RestartPolicy) -> float:
    return policy.delay_s or DEFAULT_BASE_DELAY_S


def _max_delay_s(policy: RestartPolicy) -> float:
    return max(policy.max_delay_s or DEFAULT_MAX_DELAY_S, _delay_s(policy))


def _restart_event(task: Task, wait_ms: int, failures: int) -> Action:
    streak = "" if failures == 1 else f" ({failures} times in a row)"
    when = f"in {events.format_ms_as_seconds(wait_ms)}" if wait_ms else "now"
    message = f"{events.termination_reason(task)}{streak}; restarting {when}"
    failed = has_failed(task) and not task.status.host_shutdown
    return events.task_event(task, "TaskFailed" if failed else "TaskEnded", message, warning=failed)


def _no_restart_event(task: Task, reason: str) -> Action:
    message = f"{events.termination_reason(task)}; not restarting: {reason}"
    return events.task_event(task, "RestartGivenUp", message, warning=True)
