"""Derives the progress of an update, slot by slot, from the tasks alone.

OUTDATED     the slot is occupied only by tasks of an older spec
IN_PROGRESS  the new task is not running and ready yet, or not for long enough
DONE         the new task stayed ready for the monitor period, or completed where that is allowed
FAILED       a new task terminated before that, is unhealthy, missed the progress deadline, or is a
             pod in a crash loop

With the default monitor period, only the first tasks wait it out. Once one has, or with a health
check, a task is DONE after a second, but still fails the update if it terminates within the period.

A task that is restarted does not fail the update if its node failed or a dependency was away.
Exit code 0 fails it if the predecessor listened on a published port or a route.

Failures from before the update was resumed are ignored, and their slots are OUTDATED again.
"""

from collections.abc import Iterable, Mapping
from dataclasses import dataclass, replace
from enum import StrEnum

from swarmpy.core.findings.causes import cause_of
from swarmpy.core.health.deployment import default_deadline_ms, failure_due_ms, may_be_changing_data
from swarmpy.core.model.pod import crash_loop_message, follows_kubernetes_rules
from swarmpy.core.model.service import may_complete
from swarmpy.core.model.slots import Slot, occupied_slots
from swarmpy.core.model.task import (
    awaits_delayed_restart,
    fails_check,
    has_completed,
    has_failed,
    has_passed_check,
    is_running,
    is_terminated,
    is_working,
    ran_ms,
    readiness_since_ms,
    should_run,
    since_ms,
    unhealthy_since_ms,
)
from swarmpy.core.orchestrator.stop_first import is_held_indefinitely
from swarmpy.core.orchestrator.task_factory import is_current
from swarmpy.pb.causes_pb2 import CAUSE_INTERRUPTED
from swarmpy.pb.objects_pb2 import Node, Service, Task
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE

DEFAULT_MONITOR_MS = 5_000
"""How long a new task without a health check must stay up, as in Docker Swarm."""
SHORT_MONITOR_MS = 1_000
"""The same for a task with a health check, which has already shown that it works."""
MAX_RECOVERY_MS = 120_000


class UpdateStage(StrEnum):
    """The stage of one slot in an update."""

    OUTDATED = "outdated"
    IN_PROGRESS = "in progress"
    DONE = "done"
    FAILED = "failed"


@dataclass(frozen=True, slots=True)
class SlotProgress:
    """The progress of one slot."""

    slot: Slot
    stage: UpdateStage
    superseded: tuple[Task, ...] = ()
    """The tasks that occupy the slot besides the newest up-to-date one."""
    is_stable: bool = False
    """Whether the newest task is stable, possibly after a retry, so that the others can stop."""
    stable_at_ms: int = 0
    """When the new task's monitor period ended or will end, or 0 if unknown."""
    next_ms: int | None = None
    """When the stage will change through time alone."""


@dataclass(frozen=True, slots=True)
class UpdateProgress:
    """The progress of all occupied slots of a service."""

    slots: tuple[SlotProgress, ...]

    def at(self, stage: UpdateStage) -> list[Slot]:
        return [entry.slot for entry in self.slots if entry.stage == stage]

    @property
    def stable_at_ms(self) -> int:
        """The latest end of a running new task's monitor period, or 0 if there is none."""
        return max((entry.stable_at_ms for entry in self.slots), default=0)

    @property
    def next_ms(self) -> int | None:
        return min((e.next_ms for e in self.slots if e.next_ms is not None), default=None)


@dataclass(frozen=True, slots=True)
class ProgressCriteria:
    """The criteria that progress is measured against."""

    service: Service
    monitor_ms: int
    """0 for the default."""
    deadline_ms: int
    """How long a new task may take to become ready. An unschedulable task fails by this."""
    started_ms: int
    """When the update started or was resumed."""
    ignore_failures_before_ms: int
    """Failures of tasks created before this time are ignored."""
    now_ms: int
    nodes: Mapping[str, Node]
    """Must include the nodes of the tasks."""
    calm_since_ms: float = 0
    """Since when its dependencies have been available. Tasks from before then may exit."""
    may_recover: bool = False
    """Whether a slot is DONE once its newest task is stable, whatever failed before it."""
    is_stalled: bool = False
    """Whether new pods have been failing, so that being ready for a moment proves nothing."""
    has_explicit_deadline: bool = False
    """Only the default deadline adapts to a task's health check and migration time."""


def progress_of(tasks: Iterable[Task], criteria: ProgressCriteria) -> UpdateProgress:
    """Return the progress of each occupied slot. `tasks` are all tasks of the service."""
    slots = occupied_slots(tasks).values()
    ready = (task for slot in slots for task in slot.holders if is_working(task))
    first_ms = min(
        (
            readiness_since_ms(task) + monitor_ms(criteria.monitor_ms, task)
            for task in ready
            if not criteria.monitor_ms and is_current(criteria.service, task)
        ),
        default=0,
    )
    return UpdateProgress(tuple(_progress(slot, criteria, first_ms) for slot in slots))


def has_health_check(task: Task) -> bool:
    """Return whether its spec or its image has one. A pod counts, because it has its own rules."""
    if task.status.failing_checks and not fails_check(task):
        return False
    return (
        task.status.has_health_check
        or follows_kubernetes_rules(task.spec)
        or any(one.health_check.test[:1] not in ([], ["NONE"]) for one in task.spec.containers)
    )


def monitor_ms(explicit_ms: int, task: Task) -> int:
    """Return how long a new task must stay up. `explicit_ms` is the service's setting, or 0."""
    return explicit_ms or (SHORT_MONITOR_MS if has_health_check(task) else DEFAULT_MONITOR_MS)


def _progress(slot: Slot, criteria: ProgressCriteria, first_ms: int) -> SlotProgress:
    """`first_ms` is when the default monitor period of the first new task ends."""
    current = [
        task
        for task in slot.holders
        if is_current(criteria.service, task) and not _is_ignored_failure(criteria, task)
    ]
    if not current:
        return SlotProgress(slot, UpdateStage.OUTDATED)
    newest = current[-1]
    superseded = tuple(holder for holder in slot.holders if holder is not newest)
    progress = _progress_of_newest(
        SlotProgress(slot, UpdateStage.IN_PROGRESS, superseded), newest, criteria, first_ms
    )
    has_recovered = criteria.may_recover and progress.is_stable
    if not has_recovered and any(_failed_early(criteria, task) for task in slot.tasks):
        return replace(progress, stage=UpdateStage.FAILED)
    return progress


def _progress_of_newest(
    progress: SlotProgress, task: Task, criteria: ProgressCriteria, first_ms: int
) -> SlotProgress:
    """Return the slot's progress based only on its newest task."""
    if is_working(task):
        stable_at_ms = max(
            first_ms,
            readiness_since_ms(task) + (criteria.monitor_ms or SHORT_MONITOR_MS),
            _outlives_crashes_ms(task) if criteria.is_stalled else 0,
        )
        if stable_at_ms > criteria.now_ms:
            return replace(progress, stable_at_ms=stable_at_ms, next_ms=stable_at_ms)
        return replace(progress, stage=UpdateStage.DONE, is_stable=True, stable_at_ms=stable_at_ms)
    if is_terminated(task):
        return _progress_of_terminated(progress, task, criteria)
    if is_held_indefinitely(task):
        return progress
    limit_ms = _ready_deadline_ms(criteria, task)
    if limit_ms <= criteria.now_ms or crash_loop_message(task.status.containers):
        return replace(progress, stage=UpdateStage.FAILED)
    return replace(progress, next_ms=limit_ms)


def _progress_of_terminated(
    progress: SlotProgress, task: Task, criteria: ProgressCriteria
) -> SlotProgress:
    is_stable = not _failed_early(criteria, task)
    if is_stable and has_failed(task) and should_run(task):
        return progress  # the failure is excused, so its replacement counts
    return replace(progress, stage=UpdateStage.DONE, is_stable=is_stable)


def _ready_deadline_ms(criteria: ProgressCriteria, task: Task) -> int:
    """Return when a live task that does not work yet fails the update."""
    start_ms = max(task.created_at_ms, task.start_after_ms, criteria.started_ms)
    if is_running(task):
        start_ms = max(
            start_ms, _last_ready_ms(task), _node_up_since_ms(criteria.nodes.get(task.node_id))
        )
    limit_ms = start_ms + criteria.deadline_ms
    if not criteria.has_explicit_deadline:
        limit_ms = default_deadline_ms(task, start_ms, limit_ms)
    unhealthy_ms = failure_due_ms(task, max(criteria.started_ms, criteria.calm_since_ms))
    return int(min(limit_ms, unhealthy_ms))


def _outlives_crashes_ms(task: Task) -> int:
    """Return when a pod will have been ready for twice as long as its crashed runs lasted."""
    looping = (one for one in task.status.containers if one.failures > 1 and not one.init)
    runs_ms = (
        one.finished_at_ms - one.last_started_at_ms for one in looping if one.last_started_at_ms
    )
    return readiness_since_ms(task) + min(2 * max(runs_ms, default=0), MAX_RECOVERY_MS)


def _last_ready_ms(task: Task) -> int:
    """Return when an unready task was last ready, or 0 if it never was."""
    lost_ms = readiness_since_ms(task)
    return lost_ms if lost_ms > since_ms(task) else 0


def _node_up_since_ms(node: Node | None) -> int:
    """Return when the node came up. Readiness could not be observed while it was down."""
    return 0 if node is None else node.status.since_ms


def _is_ignored_failure(criteria: ProgressCriteria, task: Task) -> bool:
    """A task that waits out the back-off of such a failure is replaced as well."""
    if task.created_at_ms >= criteria.ignore_failures_before_ms:
        return False
    if fails_check(task) and 0 < unhealthy_since_ms(task) < criteria.ignore_failures_before_ms:
        return is_terminated(task) or not may_be_changing_data(task)
    return _did_not_stay_up(criteria, task) or awaits_delayed_restart(task)


def _failed_early(criteria: ProgressCriteria, task: Task) -> bool:
    is_ignored = task.created_at_ms < criteria.ignore_failures_before_ms
    return not is_ignored and _did_not_stay_up(criteria, task)


def _did_not_stay_up(criteria: ProgressCriteria, task: Task) -> bool:
    """Return whether a task of this update terminated before the end of its monitor period."""
    if task.spec_version != criteria.service.spec_version or not is_current(criteria.service, task):
        return False
    is_restarted = task.desired_state != TASK_STATE_COMPLETE
    if is_restarted and _has_outside_cause(criteria, task):
        return False
    was_server = task.previous_listening.found and task.awaited_ports
    may_end = may_complete(criteria.service, task) and not was_server
    has_ended = has_failed(task) or (has_completed(task) and not may_end)
    if not has_ended:
        return False
    has_worked = task.status.started_at_ms and (has_passed_check(task) or not fails_check(task))
    return not has_worked or ran_ms(task) < (criteria.monitor_ms or DEFAULT_MONITOR_MS)


def _has_outside_cause(criteria: ProgressCriteria, task: Task) -> bool:
    """Return whether its node or a dependency explains why a task has ended."""
    node_up_ms = _node_up_since_ms(criteria.nodes.get(task.node_id))
    was_interrupted = cause_of(task.status) == CAUSE_INTERRUPTED
    had_node_outage = task.created_at_ms < node_up_ms <= since_ms(task)
    lacked_dependency = task.status.exited and task.created_at_ms < criteria.calm_since_ms
    return was_interrupted or had_node_outage or lacked_dependency
