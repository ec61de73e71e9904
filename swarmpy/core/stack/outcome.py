"""Decides how the rollout of a stack's newest revision ended, from its services and their tasks.

| outcome     | when                                                                               |
|-------------|------------------------------------------------------------------------------------|
| in progress | a service is being updated, or some of its tasks are not ready yet                 |
| succeeded   | every service has all its tasks ready, and every job and migration has completed   |
| failed      | an update was paused or rolled back, a job failed, or tasks do not come or stay up |
| superseded  | the stack or one of its services was changed again while it was in progress        |

A failed revision can still succeed, for example after `service resume`. A success becomes final
after `PROBATION_MS`; until then, crashing tasks revoke it.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass

from swarmpy.core.model.events import format_ms_as_seconds, task_name
from swarmpy.core.model.pod import crash_loop_message
from swarmpy.core.model.service import (
    SETTLED_ROLLOUT_STATES,
    dependency_wait,
    has_unfinished_update,
    is_job,
    recorded_job_status,
    runs_to_completion,
)
from swarmpy.core.model.task import readiness_since_ms
from swarmpy.core.status.replicas import Replica, Replicas, ReplicaState
from swarmpy.core.update.update import deadline_ms
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    REVISION_OUTCOME_UNKNOWN,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    DependencyStatus,
    Node,
    Revision,
    RevisionOutcome,
    Service,
    StackRevision,
    Task,
)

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
        if (wait := dependency_wait(service)) is not None:
            return self._dependencies(wait)
        return self._job() if is_job(service) else self._rollout()

    def _rollout(self) -> Verdict:
        service, name, rollout = self.service, self.service.spec.name, self.service.rollout
        if rollout.state == ROLLOUT_STATE_PAUSED:
            return _paused(service)
        if rollout.state not in SETTLED_ROLLOUT_STATES:
            return Verdict(REVISION_OUTCOME_IN_PROGRESS, f"{name} was still being updated")
        return self._tasks()

    def _dependencies(self, wait: DependencyStatus) -> Verdict:
        """A dependency that is being deployed has its own verdict, so no deadline applies here."""
        name, reason = self.service.spec.name, f"waiting for {', '.join(wait.waiting_for)}"
        if wait.failure:
            return Verdict(REVISION_OUTCOME_FAILED, f"{name} was not deployed: {wait.failure}")
        others = map(self.state.services.get, wait.waiting_for)
        if any(row and (runs_to_completion(row) or has_unfinished_update(row)) for row in others):
            return Verdict(REVISION_OUTCOME_IN_PROGRESS, f"{name} was still {reason}")
        return self._waiting(reason)

    def _job(self) -> Verdict:
        job, name = recorded_job_status(self.service), self.service.spec.name
        if job.state == JOB_STATE_FAILED:
            return Verdict(REVISION_OUTCOME_FAILED, f"job {name} failed: {job.message}")
        if job.state == JOB_STATE_COMPLETE:
            return SUCCEEDED
        return Verdict(REVISION_OUTCOME_IN_PROGRESS, f"job {name} had not completed")

    def _tasks(self) -> Verdict:
        service = self.service
        replicas = Replicas(service, self.state.tasks[service.id], self.state.nodes)
        verdicts = [self._replica(replica) for replica in replicas.slots if replica.is_awaited]
        if replicas.lacks_tasks:
            verdicts.append(self._waiting(service.allocation_error or "tasks are missing"))
        return _worst(verdicts)

    def _replica(self, replica: Replica) -> Verdict:
        task, since_ms = replica.task, self.revision.created_at_ms
        if not replica.is_updated:
            return self._waiting(f"{task_name(task)} is not updated")
        if replica.state is ReplicaState.COMPLETED:
            return SUCCEEDED
        crashes = [other for other in replica.crashes() if other.updated_at_ms >= since_ms]
        steady_at_ms = None
        if replica.is_converged:
            steady_at_ms = readiness_since_ms(task) + (RECOVERY_MS if crashes else STEADY_MS)
            if self.is_final or steady_at_ms <= self.now_ms:
                return SUCCEEDED
        has_crashes = bool(crashes or crash_loop_message(task.status.containers))
        if failure := replica.failure(crashes):
            return Verdict(REVISION_OUTCOME_FAILED, failure, steady_at_ms, has_crashes)
        reason = task.pending_reason or f"{task_name(task)} is not ready"
        if replica.state is ReplicaState.READY:  # a running migration has no deadline
            return Verdict(REVISION_OUTCOME_IN_PROGRESS, reason, steady_at_ms, has_crashes)
        return self._waiting(reason, has_crashes=has_crashes)

    def _waiting(self, reason: str, *, has_crashes: bool = False) -> Verdict:
        """Return "in progress" until the service's progress deadline, and "failed" after it."""
        name, limit_ms = self.service.spec.name, deadline_ms(self.service.spec.update)
        at_ms = limit_ms + max(
            self.revision.created_at_ms,
            self.service.rollout.completed_at_ms,
            self.service.dependencies.met_at_ms,
        )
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
