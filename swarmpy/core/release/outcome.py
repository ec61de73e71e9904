"""Decides how the rollout of a stack's newest revision ended, from the verdicts of its services.

| outcome     | when                                                                               |
|-------------|------------------------------------------------------------------------------------|
| in progress | a service is being updated, or some of its tasks are not ready yet                 |
| succeeded   | every service has all its tasks ready, and every job and migration has completed   |
| failed      | an update was paused or rolled back, a job failed, or tasks do not come or stay up |
| superseded  | the stack or one of its services was changed again while it was in progress        |

The conversions of the volumes whose standby setting it changed count as its services do.
A command does not cancel a rollback, so a superseded revision can still fail while it is the
newest. A failed revision can still succeed, for example after `service resume`. A revision
that has succeeded fails only if the verdict of one of its services is revoked (verdict.py).
"""

from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass, replace

from swarmpy.core.model.actions import SetRevisionOutcome
from swarmpy.core.model.service import dependency_wait, is_job, phase, runs_to_completion
from swarmpy.core.model.standby import conversion_failure, conversion_progress
from swarmpy.core.release.probation import is_between_crashes
from swarmpy.core.release.verdict import (
    STEADY_MS,
    SUCCEEDED,
    Assessment,
    Convergence,
    has_failed_probation,
    paused,
    worst,
)
from swarmpy.core.status.replicas import Replicas, failing_task_id
from swarmpy.pb.objects_pb2 import (
    FAILURE_KIND_DEPENDENCY,
    FAILURE_KIND_PAUSED,
    FAILURE_KIND_ROLLED_BACK,
    FAILURE_KIND_UNHEALTHY,
    FAILURE_KIND_UNPLACEABLE,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    REVISION_OUTCOME_SUCCEEDED,
    REVISION_OUTCOME_SUPERSEDED,
    REVISION_OUTCOME_UNKNOWN,
    ROLLOUT_STATE_PAUSED,
    ROLLOUT_STATE_ROLLED_BACK,
    ROLLOUT_STATE_ROLLING_BACK,
    ROLLOUT_STATE_UPDATING,
    DeploymentFailure,
    Node,
    Revision,
    Service,
    StackRevision,
    Task,
    Volume,
)

type Verdicts = Mapping[tuple[str, int], Revision]
"""A service's name and spec version -> the newest revision that has its verdict."""


@dataclass(frozen=True, slots=True)
class StackState:
    """The services of a stack by name, their tasks by service id, and nodes by id."""

    services: Mapping[str, Service]
    tasks: Mapping[str, Sequence[Task]]
    nodes: Mapping[str, Node]
    verdicts: Verdicts
    volumes: Sequence[Volume] = ()


def is_open(revision: StackRevision) -> bool:
    """Return whether a stack's newest revision has yet to succeed."""
    return revision.outcome in {REVISION_OUTCOME_IN_PROGRESS, REVISION_OUTCOME_FAILED}


def set_outcome(revision: StackRevision, action: SetRevisionOutcome) -> None:
    if revision.outcome == REVISION_OUTCOME_SUCCEEDED and action.outcome != revision.outcome:
        revision.had_succeeded = True
    revision.outcome, revision.outcome_message = action.outcome, action.message
    if action.failure:
        revision.failure.CopyFrom(action.failure)
    elif action.outcome != REVISION_OUTCOME_FAILED:
        revision.ClearField("failure")
    if action.rollback:
        revision.rollback.CopyFrom(action.rollback)


def revocation(
    revision: StackRevision, verdicts: Verdicts, created_ms: Mapping[str, int]
) -> Assessment | None:
    """Return the new outcome of a revision that had succeeded, if its tasks crashed afterwards.

    `created_ms` is by service name. A service that was created again counts its versions from 1.
    """
    has_succeeded = revision.outcome == REVISION_OUTCOME_SUCCEEDED
    # A version that has crashed and was then updated can still turn out to have the flaw.
    is_in_doubt = revision.outcome == REVISION_OUTCOME_SUPERSEDED and revision.had_succeeded
    if has_succeeded or is_in_doubt:
        for key in sorted(revision.spec_versions.items()):
            if created_ms.get(key[0], 0) > revision.created_at_ms:
                continue
            verdict = verdicts.get(key, Revision()).verdict
            # The next deployment accepts ready tasks, so a first verdict can come later too.
            has_failed = verdict.outcome == REVISION_OUTCOME_FAILED and not verdict.is_unplaceable
            if has_failed_probation(verdict) or (has_failed and verdict.crashes):
                remedy = "swarmpy stack rollback also undoes the revision's other changes"
                failure = DeploymentFailure(kind=FAILURE_KIND_UNHEALTHY, service=key[0])
                return Assessment(verdict.outcome, f"{verdict.message}; {remedy}", failure=failure)
            if has_succeeded and verdict.outcome == REVISION_OUTCOME_SUPERSEDED:
                return Assessment(verdict.outcome, verdict.message)
    return None


def failure_after_command(revision: StackRevision, verdicts: Verdicts) -> Assessment | None:
    """Return the failure of the newest release, if a command has superseded it too early."""
    if revision.outcome != REVISION_OUTCOME_SUPERSEDED or revision.had_succeeded:
        return None
    for entry in revision.rollback.services:
        key = entry.name, revision.spec_versions.get(entry.name, 0)
        verdict = verdicts.get(key, Revision()).verdict
        if verdict.outcome == REVISION_OUTCOME_FAILED:
            failure = DeploymentFailure(kind=FAILURE_KIND_UNHEALTHY, service=entry.name)
            return Assessment(verdict.outcome, verdict.message, failure=failure)
    return None


def evaluate_outcome(revision: StackRevision, state: StackState, now_ms: int) -> Assessment:
    """Return the outcome of an open revision now."""
    found = _assess(revision, state, now_ms, is_final=False)
    if revision.outcome == REVISION_OUTCOME_FAILED and found != SUCCEEDED:
        return Assessment(revision.outcome, revision.outcome_message, found.requeue_at_ms)
    return replace(found, message="") if found.outcome == REVISION_OUTCOME_IN_PROGRESS else found


def final_outcome(revision: StackRevision, state: StackState, now_ms: int) -> Assessment:
    """Return the outcome of the newest revision when the next one replaces it.

    There is no time left to watch its tasks, so it is enough that they are ready.
    """
    if revision.outcome == REVISION_OUTCOME_IN_PROGRESS:
        found = _assess(revision, state, now_ms, is_final=True)
    else:
        found = Assessment(revision.outcome, revision.outcome_message)
    if found.outcome == REVISION_OUTCOME_IN_PROGRESS:
        return replace(found, outcome=REVISION_OUTCOME_SUPERSEDED)
    return found


def _assess(
    revision: StackRevision, state: StackState, now_ms: int, *, is_final: bool
) -> Assessment:
    found = []
    for name, version in sorted(revision.spec_versions.items()):
        one = _assess_service(name, version, revision, state, now_ms, is_final=is_final)
        is_failed = one.outcome == REVISION_OUTCOME_FAILED
        found.append(_with_failure(one, state.services[name], version, state) if is_failed else one)
    for volume in (row for row in state.volumes if row.id in revision.awaited_volume_ids):
        if error := conversion_failure(volume)[0]:
            failure = DeploymentFailure(kind=FAILURE_KIND_UNHEALTHY)
            found.append(Assessment(REVISION_OUTCOME_FAILED, error, failure=failure))
        elif progress := conversion_progress(volume):
            found.append(Assessment(REVISION_OUTCOME_IN_PROGRESS, f"it was still {progress}"))
    # A failed dependency comes last, after its cause.
    return worst(sorted(found, key=lambda one: one.failure.kind if one.failure else 0))


def _with_failure(
    found: Assessment, service: Service, version: int, state: StackState
) -> Assessment:
    """Add the kind of failure. A task may lack a node while another service may still make room."""
    kind, wait = FAILURE_KIND_UNHEALTHY, dependency_wait(service)
    if found.is_unplaceable or service.rollout.unplaceable:
        kind = FAILURE_KIND_UNPLACEABLE
        others = (row for row in state.services.values() if row is not service)
        if not service.rollout.unplaceable and any(_may_make_room(row, state) for row in others):
            return replace(found, outcome=REVISION_OUTCOME_IN_PROGRESS)
    elif service.spec_version != version:
        kind = FAILURE_KIND_ROLLED_BACK
    elif service.paused or wait:
        awaited = filter(None, map(state.services.get, wait.waiting_for if wait else ()))
        is_held = service.paused or any(phase(row).is_stopped for row in awaited)
        kind = FAILURE_KIND_PAUSED if is_held else FAILURE_KIND_DEPENDENCY
    task_id = wait.failed_task_id if wait else failing_task_id(state.tasks[service.id], version)
    failure = DeploymentFailure(kind=kind, service=service.spec.name, task_id=task_id)
    return replace(found, failure=failure)


def _may_make_room(service: Service, state: StackState) -> bool:
    replicas = Replicas(service, state.tasks[service.id], state.nodes)
    is_updating = service.rollout.state == ROLLOUT_STATE_UPDATING and not replicas.pending
    return bool(replicas.live) and (is_updating or is_job(service) or runs_to_completion(service))


def _assess_service(  # noqa: PLR0911  one for each state of the service
    name: str,
    version: int,
    revision: StackRevision,
    state: StackState,
    now_ms: int,
    *,
    is_final: bool,
) -> Assessment:
    """A version that has succeeded must also have the scale and the nodes that it needs now."""
    service = state.services.get(name)
    verdict = state.verdicts.get((name, version), Revision()).verdict
    if service is None or service.removing:
        return Assessment(REVISION_OUTCOME_SUPERSEDED, f"{name} was removed")
    rollout, is_replaced = service.rollout, service.spec_version != version
    if is_replaced and rollout.state in {ROLLOUT_STATE_ROLLING_BACK, ROLLOUT_STATE_ROLLED_BACK}:
        return Assessment(REVISION_OUTCOME_FAILED, f"{name} was rolled back: {rollout.message}")
    if verdict.outcome == REVISION_OUTCOME_FAILED and (is_replaced or not verdict.is_unplaceable):
        return Assessment(verdict.outcome, verdict.message)
    if is_replaced:
        return Assessment(REVISION_OUTCOME_SUPERSEDED, f"{name} was updated separately")
    if phase(service).is_stopped:  # a version that has not worked yet is judged after its start
        is_open = verdict.outcome in {REVISION_OUTCOME_IN_PROGRESS, REVISION_OUTCOME_FAILED}
        return Assessment(verdict.outcome, f"{name} was stopped") if is_open else SUCCEEDED
    if verdict.outcome == REVISION_OUTCOME_IN_PROGRESS and not is_final:
        return Assessment(REVISION_OUTCOME_IN_PROGRESS)
    replicas = Replicas(service, state.tasks[service.id], state.nodes)
    at_ms = now_ms + STEADY_MS if is_final else now_ms
    has_failed = revision.outcome == REVISION_OUTCOME_FAILED
    found = Convergence(
        replicas, revision.created_at_ms, at_ms, state.services.get, has_failed=has_failed
    ).assess()
    if found == SUCCEEDED and is_between_crashes(verdict) and not is_final:
        return Assessment(REVISION_OUTCOME_IN_PROGRESS)
    is_placed = verdict.is_unplaceable and not found.is_unplaceable
    if is_placed and not is_final and found.outcome != REVISION_OUTCOME_IN_PROGRESS:
        return Assessment(REVISION_OUTCOME_IN_PROGRESS)
    return found


def infer_outcome(
    revision: StackRevision, services: Iterable[tuple[Service, Sequence[Revision]]]
) -> Assessment:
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
                return Assessment(REVISION_OUTCOME_FAILED, f"{name} was {following}")
            if entry.number == service.revision and service.rollout.state == ROLLOUT_STATE_PAUSED:
                return Assessment(REVISION_OUTCOME_FAILED, paused(service))
    return Assessment(REVISION_OUTCOME_UNKNOWN)
