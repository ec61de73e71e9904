"""Decides whether a revision of a service works. Everything else reads the stored `Verdict`.

    in progress ── its tasks are ready ──> succeeded ── probation is over ──> final
         │                                   │    ^
         │ its update is paused, or          │    │ its tasks have
         │ its tasks do not come up          v    │ recovered
         └──────────────────────────────>  failed ┘

Exit codes, the histories, `status`, the outcome of a stack's revision and the choice of a
rollback's target all follow from it. probation.py decides which late crashes count, and
response_verdict.py which 5xx responses do.
"""

from collections.abc import Callable, Iterable, Sequence
from copy import deepcopy
from dataclasses import dataclass, replace
from math import inf

from swarmpy.core.findings.causes import coded
from swarmpy.core.health.deployment import (
    DEADLINE_REMEDY,
    default_deadline_ms,
    describe_failed_check,
    failure_due_ms,
)
from swarmpy.core.model import events
from swarmpy.core.model.actions import NO_ACTION, Action, Decision, SetRollout, SetVerdict
from swarmpy.core.model.events import format_ms_as_seconds, task_name
from swarmpy.core.model.service import (
    PROBATION_MS,
    SETTLED_ROLLOUT_STATES,
    dependency_wait,
    has_unfinished_update,
    is_deployment,
    is_job,
    is_restored,
    phase,
    recorded_job_status,
    rules_of,
    runs_to_completion,
)
from swarmpy.core.model.task import (
    is_ready,
    ran_ms,
    readiness_since_ms,
    since_ms,
    unhealthy_since_ms,
)
from swarmpy.core.orchestrator.task_factory import can_create_tasks, changes_tasks
from swarmpy.core.release.probation import CONFIRM_MS, Probation, recovery_ms
from swarmpy.core.status.crashes import Neighbor, has_crashed
from swarmpy.core.status.replicas import Replica, Replicas, ReplicaState
from swarmpy.core.update.progress import DEFAULT_MONITOR_MS, MAX_RECOVERY_MS, has_health_check
from swarmpy.core.update.status import fail_update
from swarmpy.core.update.update import current_update, deadline_ms
from swarmpy.pb.causes_pb2 import CAUSE_UNHEALTHY
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    ROLLOUT_STATE_COMPLETED,
    ROLLOUT_STATE_NONE,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_UPDATING,
    DependencyStatus,
    DeploymentFailure,
    Node,
    Revision,
    RevisionOutcome,
    RolloutStatus,
    Service,
    Task,
    Verdict,
)
from swarmpy.pb.types_pb2 import FAILURE_ACTION_CONTINUE

STEADY_MS = 500
"""How long a task must be ready, so that a command that exits at once is noticed."""
UNPLACED_MS = 8_000
"""How long a task may lack a node."""


@dataclass(frozen=True, slots=True)
class Assessment:
    """How far a deployment has come at one moment."""

    outcome: RevisionOutcome.ValueType
    message: str = ""
    requeue_at_ms: int | None = None
    """When the outcome may change through time alone."""
    is_unplaceable: bool = False
    failure: DeploymentFailure | None = None
    """Set for a stack's revision that has failed."""


SUCCEEDED = Assessment(REVISION_OUTCOME_SUCCEEDED)
_WORST_FIRST = (REVISION_OUTCOME_FAILED, REVISION_OUTCOME_SUPERSEDED, REVISION_OUTCOME_IN_PROGRESS)


def worst(assessments: Sequence[Assessment]) -> Assessment:
    """Return the worst of them, with the earliest time at which any of them may change."""
    times = [one.requeue_at_ms for one in assessments if one.requeue_at_ms is not None]
    for outcome in _WORST_FIRST:
        for one in assessments:
            if one.outcome == outcome:
                return replace(one, requeue_at_ms=min(times, default=None))
    return SUCCEEDED


def is_open(verdict: Verdict, now_ms: int) -> bool:
    """Return whether the verdict of a current revision can still change."""
    if verdict.outcome == REVISION_OUTCOME_SUCCEEDED:
        return now_ms < verdict.probation_until_ms or bool(verdict.crashes)
    return verdict.outcome in {REVISION_OUTCOME_IN_PROGRESS, REVISION_OUTCOME_FAILED}


def has_failed_probation(verdict: Verdict) -> bool:
    """Return whether late crashes or 5xx responses have failed a version. Both set one field."""
    return verdict.has_crash_loop


def has_earlier_proven_version(service: Service) -> bool:
    """Return whether a version other than the current one is known to work."""
    return service.proven_version not in {0, service.spec_version}


def revoked(verdict: Verdict, message: str) -> Verdict:
    """Return the verdict of a replaced version whose flaw has shown only in a later one."""
    failed = deepcopy(verdict)
    failed.outcome = REVISION_OUTCOME_FAILED
    failed.message = message
    failed.has_crash_loop = True
    return failed


def is_same_version(a: Revision, b: Revision) -> bool:
    """Return whether two revisions run the same. A restart or a rollback changes the number."""
    spec = deepcopy(a.spec)
    spec.task.force_update = b.spec.task.force_update
    has_same_images = all(b.image_digests.get(x, one) == one for x, one in a.image_digests.items())
    return has_same_images and not changes_tasks(spec, b.spec)


def start_of(revision: Revision) -> int:
    """Return when the revision's version was deployed, or last tried again."""
    return revision.verdict.since_ms or revision.created_at_ms


def judge(
    revision: Revision,
    replicas: Replicas,
    now_ms: int,
    *,
    find: Callable[[str], Service | None],
    neighbors: Callable[[], Iterable[Neighbor]],
    is_successor: Callable[[], bool],
) -> Decision:
    """Return the actions that update the open verdict of a service's current revision.

    A crash loop also gets the service's failure action. `find` looks up a service by name.
    `is_successor` tells whether it replaces a service that its stack has removed.
    """
    service, stored = replicas.service, revision.verdict
    if not phase(service).is_active or stored.spec_version != service.spec_version:
        return NO_ACTION
    started_ms, verdict = start_of(revision), Verdict()
    verdict.CopyFrom(stored)
    probation = Probation(
        replicas, stored, started_ms, now_ms, neighbors, is_successor=is_successor
    )
    verdict.crashes = len(probation.crashes)
    if probation.crashes:
        verdict.crashed_after_ms = max(map(ran_ms, probation.crashes))
    steps: tuple[Action, ...] = ()
    is_handled = has_failed_probation(stored) or service.rollout.state == ROLLOUT_STATE_PAUSED
    if not is_handled and (cause := stored.response_failure or probation.failure):
        found = Assessment(REVISION_OUTCOME_FAILED, cause)
        verdict.has_crash_loop = True
        steps = _failure_action(replicas, cause, now_ms)
    elif stored.response_failure:  # ready tasks are no recovery
        found = Assessment(REVISION_OUTCOME_FAILED, stored.response_failure)
    elif stored.outcome == REVISION_OUTCOME_SUCCEEDED:
        found = SUCCEEDED
    else:
        found = Convergence(replicas, started_ms, now_ms, find, stored).assess()
        steps = _rollout_steps(replicas, stored, found, now_ms)
    _record_outcome(verdict, found, now_ms)
    actions = () if verdict == stored else (SetVerdict(service.id, verdict), *steps)
    deadline = _first_deadline(replicas, verdict, started_ms, now_ms)
    times = (found.requeue_at_ms, probation.requeue_at_ms, deadline.requeue_at_ms)
    return Decision((*actions, *deadline.actions), min(filter(None, times), default=None))


def _record_outcome(verdict: Verdict, found: Assessment, now_ms: int) -> None:
    """Write a success or a failure to `verdict`. A failure keeps its first message."""
    has_changed = verdict.outcome != found.outcome
    has_found_node = verdict.is_unplaceable and not found.is_unplaceable
    if found == SUCCEEDED:
        verdict.outcome, verdict.message = found.outcome, ""
        verdict.has_crash_loop = verdict.is_unplaceable = False
        if has_changed:
            verdict.probation_until_ms = verdict.probation_until_ms or now_ms + PROBATION_MS
            verdict.succeeded_at_ms, verdict.crashes = now_ms, 0
    elif found.outcome == REVISION_OUTCOME_FAILED and (has_changed or has_found_node):
        verdict.outcome, verdict.message = found.outcome, found.message
        verdict.is_unplaceable = found.is_unplaceable


def _rollout_steps(
    replicas: Replicas, stored: Verdict, found: Assessment, now_ms: int
) -> tuple[Action, ...]:
    """End a pause after a recovery, or fail a version that started without an update (a stop)."""
    service = replicas.service
    if found == SUCCEEDED and service.rollout.state == ROLLOUT_STATE_PAUSED:
        return (SetRollout(service.id, _completed(service, now_ms)),)
    lacks_update = stored.since_ms or service.rollout.state == ROLLOUT_STATE_NONE
    if not lacks_update or stored.outcome != REVISION_OUTCOME_IN_PROGRESS:
        return ()
    if found.outcome != REVISION_OUTCOME_FAILED or found.is_unplaceable:
        return ()
    if is_job(service) or runs_to_completion(service) or dependency_wait(service):
        return ()
    if not service.proven_version or service.rollout.state not in SETTLED_ROLLOUT_STATES:
        return ()
    return _failure_action(replicas, found.message, now_ms)


def _first_deadline(replicas: Replicas, verdict: Verdict, started_ms: int, now_ms: int) -> Decision:
    """Note whether a Deployment that had no pods to update has missed its progress deadline."""
    service = replicas.service
    if service.rollout.state != ROLLOUT_STATE_NONE or not is_deployment(service):
        return NO_ACTION
    ready_ms = [readiness_since_ms(task) for task in replicas.tasks if is_ready(task)]
    due_ms = max([started_ms, *ready_ms]) + deadline_ms(service.spec.update)
    is_awaited = verdict.outcome != REVISION_OUTCOME_SUCCEEDED and not service.paused
    status = RolloutStatus(deadline_exceeded=is_awaited and due_ms <= now_ms)
    is_known = status.deadline_exceeded == service.rollout.deadline_exceeded
    actions = () if is_known else (SetRollout(service.id, status),)
    return Decision(actions, due_ms if is_awaited and now_ms < due_ms else None)


def _failure_action(replicas: Replicas, cause: str, now_ms: int) -> tuple[Action, ...]:
    """Pause or roll back a version that has failed its probation, if another one can run."""
    service = replicas.service
    can_go_back = has_earlier_proven_version(service) and not is_restored(service)
    is_tolerant = service.spec.update.failure_action == FAILURE_ACTION_CONTINUE
    wants_action = rules_of(service.spec).reverts_failures and not (is_tolerant or service.paused)
    if not (can_go_back and wants_action):
        return (events.service_event(service, "RevisionFailed", cause, warning=True),)
    update = current_update(service, replicas.all_tasks, replicas.nodes, now_ms)
    status = RolloutStatus()
    status.CopyFrom(update.status)
    status.has_crash_loop = True
    return fail_update(replace(update, status=status), cause)


def _completed(service: Service, now_ms: int) -> RolloutStatus:
    return RolloutStatus(
        state=ROLLOUT_STATE_COMPLETED,
        started_at_ms=service.rollout.started_at_ms,
        completed_at_ms=now_ms,
        spec_version=service.spec_version,
    )


@dataclass(frozen=True, slots=True)
class Convergence:
    """Assesses whether a service has reached its current version and scale."""

    replicas: Replicas
    since_ms: int
    """When the deployment began. Earlier crashes do not count."""
    now_ms: int
    find: Callable[[str], Service | None]
    verdict: Verdict | None = None
    """Set if the version is new, so that its tasks must also stay up for a while."""
    has_failed: bool = False
    """Whether the deployment has failed, so that a pause between two crashes is no recovery."""

    def assess(self) -> Assessment:
        service = self.replicas.service
        name, rollout = service.spec.name, service.rollout
        if service.paused and self.replicas.has_outdated and not is_deployment(service):
            return Assessment(REVISION_OUTCOME_FAILED, f"a user has paused the updates of {name}")
        if (wait := dependency_wait(service)) is not None:
            return self._dependencies(wait)
        if is_job(service):
            job = _job(service)
            return SUCCEEDED if job == SUCCEEDED else worst([job, *self._unplaced()])
        if rollout.state == ROLLOUT_STATE_PAUSED:
            return self._paused_update()
        if rollout.state not in SETTLED_ROLLOUT_STATES:
            return self._unfinished_update()
        return self._tasks()

    def _paused_update(self) -> Assessment:
        """A paused update has failed, unless its tasks have recovered from a crash loop."""
        service = self.replicas.service
        is_unplaceable = bool(service.rollout.unplaceable)
        failure = Assessment(REVISION_OUTCOME_FAILED, paused(service), None, is_unplaceable)
        if not service.rollout.has_crash_loop:
            return failure
        recovery = self._tasks()
        if recovery == SUCCEEDED:
            return SUCCEEDED
        return replace(failure, requeue_at_ms=recovery.requeue_at_ms)

    def _unfinished_update(self) -> Assessment:
        service = self.replicas.service
        message = f"{service.spec.name} was still being updated"
        found = [Assessment(REVISION_OUTCOME_IN_PROGRESS, message), *self._unplaced()]
        if service.rollout.state == ROLLOUT_STATE_UPDATING:
            found += (self._replica(one) for one in self.replicas.slots if one.crashes())
        return worst(found)

    def _dependencies(self, wait: DependencyStatus) -> Assessment:
        """A dependency that is being deployed has its own verdict, so no deadline applies here."""
        name = self.replicas.service.spec.name
        reason = f"waiting for {', '.join(wait.waiting_for)}"
        if wait.failure:
            return Assessment(REVISION_OUTCOME_FAILED, f"{name} was not deployed: {wait.failure}")
        if any(map(self._is_being_deployed, filter(None, map(self.find, wait.waiting_for)))):
            return Assessment(REVISION_OUTCOME_IN_PROGRESS, f"{name} was still {reason}")
        return self._waiting(reason)

    def _is_being_deployed(self, other: Service) -> bool:
        is_new = other.created_at_ms == self.since_ms
        return is_new or runs_to_completion(other) or has_unfinished_update(other)

    def _tasks(self) -> Assessment:
        replicas = self.replicas
        found = [self._replica(replica) for replica in replicas.slots if replica.is_awaited]
        if replicas.lacks_tasks or not can_create_tasks(replicas.service):
            found.append(self._waiting("tasks or ports are missing"))
        return worst([*found, *self._unplaced(), self._monitor()])

    def _replica(self, replica: Replica) -> Assessment:
        task = replica.task
        if not replica.is_updated:
            return self._waiting(f"{task_name(task)} is not updated")
        if replica.state is ReplicaState.COMPLETED:
            return SUCCEEDED
        crashes = [other for other in replica.crashes() if since_ms(other) >= self.since_ms]
        steady_at_ms = None
        if replica.is_converged:
            steady_at_ms = readiness_since_ms(task) + self._steady_ms(crashes)
            if steady_at_ms <= self.now_ms:
                return SUCCEEDED
        elif failure := replica.failure(crashes):
            return Assessment(REVISION_OUTCOME_FAILED, failure)
        reason = task.pending_reason or f"{task_name(task)} is not ready"
        if replica.state is ReplicaState.READY:  # a running migration has no deadline
            return Assessment(REVISION_OUTCOME_IN_PROGRESS, reason, steady_at_ms)
        return worst([self._health(task), self._waiting(reason, task)])

    def _health(self, task: Task) -> Assessment:
        """A version that has worked before gets time to recover, whenever its check has failed."""
        service = self.replicas.service
        start_ms = self.since_ms
        if self.verdict is None:  # the check then counts as having failed before the deployment
            start_ms = max(start_ms, unhealthy_since_ms(task) + 1)
        due_ms = failure_due_ms(task, start_ms)
        if due_ms == inf or runs_to_completion(service):
            return SUCCEEDED
        message = f"{task_name(task)}: {events.describe_failing_check(task.status)}"
        if self.now_ms < due_ms:
            return Assessment(REVISION_OUTCOME_IN_PROGRESS, message, int(due_ms))
        message = f"{task_name(task)}: {describe_failed_check(task.status)}"
        return Assessment(REVISION_OUTCOME_FAILED, coded(CAUSE_UNHEALTHY, message))

    def _steady_ms(self, crashes: Sequence[Task]) -> int:
        """A task must clearly outlive those that have crashed during the deployment."""
        longest_ms = max(map(ran_ms, crashes), default=0)
        if self.verdict is not None and self.verdict.has_crash_loop:
            return recovery_ms(longest_ms)
        if self.verdict is None and not self.has_failed:
            new = (task for task in crashes if task.created_at_ms >= self.since_ms)
            longest_ms = max(map(ran_ms, filter(has_crashed, new)), default=0)
            return max(STEADY_MS, longest_ms + min(longest_ms, CONFIRM_MS))
        limit_ms = MAX_RECOVERY_MS if self.has_failed else CONFIRM_MS
        return max(STEADY_MS, min(2 * longest_ms, limit_ms))

    def _monitor(self) -> Assessment:
        """Require one task of a new version to stay up, also where no update has watched it."""
        ready = [
            one.task
            for one in self.replicas.slots
            if one.is_converged and one.state is ReplicaState.READY
        ]
        if self.verdict is None or not ready:
            return SUCCEEDED
        explicit_ms = int(self.replicas.service.spec.update.monitor_s * 1000)
        period_ms = self.verdict.monitor_ms
        if not has_health_check(ready[0]):
            unchecked_ms = min(explicit_ms or DEFAULT_MONITOR_MS, DEFAULT_MONITOR_MS)
            period_ms = max(period_ms, unchecked_ms)
        at_ms = min(map(readiness_since_ms, ready)) + period_ms
        if at_ms <= self.now_ms:
            return SUCCEEDED
        message = f"{self.replicas.service.spec.name} had only just started"
        return Assessment(REVISION_OUTCOME_IN_PROGRESS, message, at_ms)

    def _unplaced(self) -> list[Assessment]:
        """Fail if only tasks without a node are missing, and nothing has changed for a while."""
        replicas, service = self.replicas, self.replicas.service
        slots = [one for one in replicas.slots if one.is_awaited] or replicas.slots
        missing = [one for one in slots if one.is_updated and not one.is_converged]
        times = [self.since_ms, service.dependencies.met_at_ms]
        is_done = not replicas.lacks_tasks and all(one.is_converged for one in slots)
        reason = service.allocation_error if is_done else replicas.blocked
        if not reason:
            if not missing or not all(one.is_unplaced for one in missing):
                return []
            task = missing[0].task
            reason = task.pending_reason or f"the node of {task_name(task)} is down"
            times += (since_ms(x.task) if x.is_converged else x.task.created_at_ms for x in slots)
            times.append(replicas.nodes.get(task.node_id, Node()).status.since_ms)
        at_ms, message = max(times) + UNPLACED_MS, f"{service.spec.name} cannot be placed: {reason}"
        if self.now_ms < at_ms:
            return [Assessment(REVISION_OUTCOME_IN_PROGRESS, message, at_ms)]
        return [Assessment(REVISION_OUTCOME_FAILED, message, is_unplaceable=True)]

    def _waiting(self, reason: str, task: Task | None = None) -> Assessment:
        """Return "in progress" until the service's progress deadline, and "failed" after it.

        The default deadline adapts to the `task` that is awaited.
        """
        service = self.replicas.service
        name, config = service.spec.name, service.spec.update
        start_ms = max(
            self.since_ms, service.rollout.completed_at_ms, service.dependencies.met_at_ms
        )
        at_ms = start_ms + deadline_ms(config)
        if task is not None and not config.progress_deadline_s:
            at_ms = default_deadline_ms(task, start_ms, at_ms)
        limit_ms = at_ms - start_ms
        if self.now_ms < at_ms or service.paused:
            message = f"{name} was not ready yet: {reason}"
            requeue_at_ms = None if service.paused else at_ms
            return Assessment(REVISION_OUTCOME_IN_PROGRESS, message, requeue_at_ms)
        message = f"{name} did not become ready within {format_ms_as_seconds(limit_ms)}: {reason}"
        if not rules_of(service.spec).is_kubernetes:
            message += f"; {DEADLINE_REMEDY}"
        return Assessment(REVISION_OUTCOME_FAILED, message)


def _job(service: Service) -> Assessment:
    job, name = recorded_job_status(service), service.spec.name
    if job.state == JOB_STATE_FAILED:
        return Assessment(REVISION_OUTCOME_FAILED, f"job {name} failed: {job.message}")
    if job.state == JOB_STATE_COMPLETE:
        return SUCCEEDED
    return Assessment(REVISION_OUTCOME_IN_PROGRESS, f"job {name} had not completed")


def paused(service: Service) -> str:
    """Return the message for a revision whose update has failed."""
    return f"the update of {service.spec.name} failed: {service.rollout.message}"
