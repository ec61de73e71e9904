"""Decides how the rollout of a stack's newest revision ended, from its services and their tasks.

| outcome     | when                                                                               |
|-------------|------------------------------------------------------------------------------------|
| in progress | a service is being updated, or some of its tasks are not ready yet                 |
| succeeded   | every service has all its tasks ready, and every job has completed                 |
| failed      | an update was paused or rolled back, a job failed, or tasks do not come or stay up |
| superseded  | the stack or one of its services was changed again while it was in progress        |

A failed revision can still succeed, for example after `service resume`. A success becomes final
after `PROBATION_MS`; until then, crashing tasks revoke it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.model.events import format_ms_as_seconds, task_name, termination_reason
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import crash_loop_message
from swarmpy.core.model.service import (
    desired_replicas,
    is_below_partition,
    is_job,
    may_complete,
    recorded_job_status,
)
from swarmpy.core.model.slots import Slot, occupied_slots
from swarmpy.core.model.task import has_completed, has_failed, is_ready, readiness_since_ms
from swarmpy.core.orchestrator.task_factory import is_current
from swarmpy.core.update.update import SETTLED_ROLLOUT_STATES, deadline_ms
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    REVISION_OUTCOME_UNKNOWN,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    Node,
    Revision,
    RevisionOutcome,
    Service,
    StackRevision,
    Task,
)
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE

FAILURES_ALLOWED = 3
"""A slot with this many failed tasks fails the revision, as it fails `stack deploy`."""
STEADY_MS = 250
"""How long a task must be ready. It is less than `stack deploy` waits, so that the outcome is
recorded when that command returns."""
RECOVERY_MS = 30_000
"""How long a task must be ready if an earlier task in its slot failed."""
PROBATION_MS = 60_000


@dataclass(frozen=True, slots=True)
class Verdict:
    outcome: RevisionOutcome.ValueType
    message: str = ""
    requeue_at_ms: int | None = None
    """When the outcome may change through time alone."""
    has_crashes: bool = False
    """The cause is terminated tasks, and not a later change or an outage."""


SUCCEEDED = Verdict(REVISION_OUTCOME_SUCCEEDED)
_WORST_FIRST = (REVISION_OUTCOME_FAILED, REVISION_OUTCOME_SUPERSEDED, REVISION_OUTCOME_IN_PROGRESS)


@dataclass(frozen=True, slots=True)
class StackState:
    """The services of a stack by name, their tasks by service id, and nodes by id."""

    services: Mapping[str, Service]
    tasks: Mapping[str, Sequence[Task]]
    nodes: Mapping[str, Node]
    """At least the nodes that the tasks are on."""


def is_open(revision: StackRevision, now_ms: int) -> bool:
    """Return whether the outcome of a stack's newest revision can still change."""
    if revision.outcome == REVISION_OUTCOME_SUCCEEDED:
        return now_ms < revision.updated_at_ms + PROBATION_MS
    return revision.outcome in {REVISION_OUTCOME_IN_PROGRESS, REVISION_OUTCOME_FAILED}


def evaluate_outcome(
    revision: StackRevision, state: StackState, now_ms: int, *, is_final: bool = False
) -> Verdict:
    """Return the outcome of an open revision now.

    With `is_final` the next revision is replacing it, so there is no time left to wait.
    """
    verdicts = [
        _ServiceEvaluator(service, revision, state, now_ms, is_final).verdict(version)
        if (service := state.services.get(name)) is not None and not service.removing
        else Verdict(REVISION_OUTCOME_SUPERSEDED, f"{name} was removed")
        for name, version in sorted(revision.spec_versions.items())
    ]
    if revision.outcome == REVISION_OUTCOME_SUCCEEDED:
        verdicts = [verdict for verdict in verdicts if verdict.has_crashes]
    worst = _worst(verdicts)
    if revision.outcome == REVISION_OUTCOME_FAILED and worst != SUCCEEDED:
        return Verdict(revision.outcome, revision.outcome_message, worst.requeue_at_ms)
    if is_final and worst.outcome == REVISION_OUTCOME_IN_PROGRESS:
        return Verdict(REVISION_OUTCOME_SUPERSEDED, worst.message)
    if worst.outcome == REVISION_OUTCOME_IN_PROGRESS:
        return Verdict(worst.outcome, requeue_at_ms=worst.requeue_at_ms)
    return worst


def infer_outcome(
    revision: StackRevision, services: Iterable[tuple[Service, Sequence[Revision]]]
) -> Verdict:
    """Return what the histories of its services show about a revision with no recorded outcome.

    They can prove a failure but not a success. A service revision belongs to the stack revision if
    the same transaction created it, which gives both the same creation time.
    """
    for service, history in services:
        name, reasons = service.spec.name, {entry.number: entry.reason for entry in history}
        for entry in history:
            if entry.created_at_ms != revision.created_at_ms:
                continue
            following = reasons.get(entry.number + 1, "")
            if following.startswith("rolled back: "):
                return Verdict(REVISION_OUTCOME_FAILED, f"{name} was {following}")
            if entry.number == service.revision and service.rollout.state == ROLLOUT_STATE_PAUSED:
                return _paused(service)
    return Verdict(REVISION_OUTCOME_UNKNOWN)


@dataclass(frozen=True, slots=True)
class _ServiceEvaluator:
    """Evaluates one service of a revision."""

    service: Service
    revision: StackRevision
    state: StackState
    now_ms: int
    is_final: bool

    def verdict(self, spec_version: int) -> Verdict:
        service, name, rollout = self.service, self.service.spec.name, self.service.rollout
        if service.spec_version != spec_version:
            if rollout.state in {ROLLOUT_STATE_ROLLING_BACK, ROLLOUT_STATE_ROLLED_BACK}:
                message = f"{name} was rolled back: {rollout.message}"
                return Verdict(REVISION_OUTCOME_FAILED, message)
            return Verdict(REVISION_OUTCOME_SUPERSEDED, f"{name} was updated separately")
        if is_job(service):
            return self._job()
        if rollout.state == ROLLOUT_STATE_PAUSED:
            return _paused(service)
        if rollout.state not in SETTLED_ROLLOUT_STATES:
            return Verdict(REVISION_OUTCOME_IN_PROGRESS, f"{name} was still being updated")
        return self._tasks()

    def _job(self) -> Verdict:
        job, name = recorded_job_status(self.service), self.service.spec.name
        if job.state == JOB_STATE_FAILED:
            return Verdict(REVISION_OUTCOME_FAILED, f"job {name} failed: {job.message}")
        if job.state == JOB_STATE_COMPLETE:
            return SUCCEEDED
        return Verdict(REVISION_OUTCOME_IN_PROGRESS, f"job {name} had not completed")

    def _tasks(self) -> Verdict:
        slots = [
            slot
            for slot in occupied_slots(self.state.tasks[self.service.id]).values()
            if not is_down(self.state.nodes.get(slot.node_id))
        ]
        verdicts = [self._slot(slot) for slot in slots]
        desired = desired_replicas(self.service)
        if len(slots) < (1 if desired is None else desired):
            verdicts.append(self._waiting(self.service.allocation_error or "tasks are missing"))
        return _worst(verdicts)

    def _slot(self, slot: Slot) -> Verdict:
        service, task = self.service, slot.holders[-1]
        failures = [other for other in slot.tasks if self._has_crashed(other)]
        is_exempt = is_below_partition(service, slot.number) or self._was_rolled_out()
        if not is_current(service, task) and not is_exempt:
            return self._waiting(f"{task_name(task)} is not updated")
        if has_completed(task) and may_complete(service, task):
            return SUCCEEDED
        return self._task(task, failures)

    def _task(self, task: Task, failures: Sequence[Task]) -> Verdict:
        """Evaluate a task that should be running. `failures` are its slot's crashed tasks."""
        steady_at_ms = None
        if is_ready(task):
            steady_at_ms = readiness_since_ms(task) + (RECOVERY_MS if failures else STEADY_MS)
            if self.is_final or steady_at_ms <= self.now_ms:
                return SUCCEEDED
        if looping := crash_loop_message(task.status.containers):
            return Verdict(REVISION_OUTCOME_FAILED, f"{task_name(task)}: {looping}", None, True)
        is_abandoned = task.desired_state == TASK_STATE_COMPLETE
        if is_abandoned or len(failures) >= FAILURES_ALLOWED:
            last = failures[-1] if failures else task
            message = f"{task_name(last)} does not stay running: {termination_reason(last)}"
            return Verdict(REVISION_OUTCOME_FAILED, message, steady_at_ms, bool(failures))
        reason = task.pending_reason or f"{task_name(task)} is not ready"
        if steady_at_ms is not None:
            return Verdict(REVISION_OUTCOME_IN_PROGRESS, reason, steady_at_ms, bool(failures))
        return self._waiting(reason, has_crashes=bool(failures))

    def _was_rolled_out(self) -> bool:
        """Return whether the update has completed. It skips paused nodes."""
        rollout = self.service.rollout
        is_current_one = rollout.spec_version == self.service.spec_version
        return is_current_one and rollout.state == ROLLOUT_STATE_COMPLETED

    def _has_crashed(self, task: Task) -> bool:
        """Return whether a task of this revision terminated although it should run."""
        if task.spec_version != self.service.spec_version:
            return False
        ended = has_failed(task) or (has_completed(task) and not may_complete(self.service, task))
        return ended and task.updated_at_ms >= self.revision.created_at_ms

    def _waiting(self, reason: str, *, has_crashes: bool = False) -> Verdict:
        """Return "in progress" until the service's progress deadline, and "failed" after it."""
        name, limit_ms = self.service.spec.name, deadline_ms(self.service.spec.update)
        at_ms = max(self.revision.created_at_ms, self.service.rollout.completed_at_ms) + limit_ms
        if self.now_ms < at_ms or self.service.paused:
            requeue_at_ms = None if self.service.paused else at_ms
            message = f"{name} was not ready yet: {reason}"
            return Verdict(REVISION_OUTCOME_IN_PROGRESS, message, requeue_at_ms, has_crashes)
        message = f"{name} did not become ready within {format_ms_as_seconds(limit_ms)}: {reason}"
        return Verdict(REVISION_OUTCOME_FAILED, message)


def _paused(service: Service) -> Verdict:
    message = f"the update of {service.spec.name} was paused: {service.rollout.message}"
    return Verdict(REVISION_OUTCOME_FAILED, message)


def _worst(verdicts: Sequence[Verdict]) -> Verdict:
    """Return the worst of the verdicts, with the earliest time at which any of them may change."""
    times = [verdict.requeue_at_ms for verdict in verdicts if verdict.requeue_at_ms is not None]
    has_crashes = any(verdict.has_crashes for verdict in verdicts)
    for outcome in _WORST_FIRST:
        for verdict in verdicts:
            if verdict.outcome == outcome:
                return Verdict(outcome, verdict.message, min(times, default=None), has_crashes)
    return SUCCEEDED
