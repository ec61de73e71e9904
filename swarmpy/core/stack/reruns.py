"""Decides what a deployment runs although its spec is the same, and when it waits for a migration.

Deploying again is the remedy for a failure, so it retries whatever has stopped trying.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from swarmpy.core.health.deployment import may_be_changing_data
from swarmpy.core.model.service import dependency_wait, is_job, runs_to_completion
from swarmpy.core.model.task import is_still_starting, may_become_healthy, should_run
from swarmpy.core.orchestrator.depends_on import has_run_to_completion, run_failure
from swarmpy.core.stack.plan import StackPlan
from swarmpy.core.status.replicas import Replicas, ReplicaState
from swarmpy.pb.control_pb2 import FieldChange, StackChange
from swarmpy.pb.objects_pb2 import (
    REVISION_OUTCOME_FAILED,
    ROLLOUT_STATE_PAUSED,
    Service,
    Task,
    Verdict,
)
from swarmpy.pb.specs_pb2 import ServiceSpec
from swarmpy.pb.types_pb2 import TASK_STATE_RUNNING, TASK_STATE_STARTING


class Reruns(NamedTuple):
    """What a deployment repeats besides a failed migration."""

    verdict_of: Callable[[Service], Verdict] | None = None
    """Set to retry failed services and jobs too. Kubernetes clients do not expect that."""
    take_over: bool = False
    """Run a migration again that is still running."""
    is_undone: Callable[[Service], object] | None = None
    """Set to run a migration again whose data has gone back to before it."""


ONLY_MIGRATIONS: Final = Reruns()


def with_reruns(
    planned: StackPlan,
    services: Iterable[Service],
    tasks_of: Callable[[str], Iterable[Task]],
    reruns: Reruns,
) -> StackPlan:
    """Return the plan, with an update of each stored service that has to run again.

    A migration that has completed does not run again merely because its restart condition differs.
    """
    stored = {
        row.spec.name: row for row in services if reruns.verdict_of or runs_to_completion(row)
    }
    if not stored:
        return planned
    updates = dict(planned.update_services)
    changes = []
    for planned_change in planned.changes:
        change = StackChange()
        change.CopyFrom(planned_change)
        changes.append(change)
        service = stored.get(change.name) if change.kind == "service" else None
        if service is None:
            continue
        tasks, spec = list(tasks_of(service.id)), ServiceSpec()
        spec.CopyFrom(updates.get(service.id, service.spec))
        if spec.task == service.spec.task and (state := _state_to_retry(service, tasks, reruns)):
            spec.task.force_update += state not in {_PAUSED, _UNPLACED, _UNHEALTHY}
            updates[service.id], change.action = spec, "updated"
            change.fields.append(FieldChange(field="run", before=state, after="repeated"))
        elif (
            runs_to_completion(service)
            and len(change.fields) == 1  # a new digest would be another one
            and _differs_only_in_restart_condition(service, spec)
            and has_run_to_completion(service, tasks)
        ):
            del updates[service.id], change.fields[:]
            change.action = "unchanged"
    return replace(planned, update_services=tuple(updates.items()), changes=tuple(changes))


_PAUSED, _UNPLACED, _UNHEALTHY = "paused", "pending", "unhealthy"
"""In these states the version is tried again as it is, so that its working tasks keep running."""


def _state_to_retry(service: Service, tasks: Sequence[Task], reruns: Reruns) -> str:
    """Describe why the current version has to be tried again, or return ""."""
    if is_job(service) or runs_to_completion(service):
        return _run_to_repeat(service, tasks, reruns)
    if reruns.verdict_of is None:
        return ""
    if service.rollout.state == ROLLOUT_STATE_PAUSED:
        return _PAUSED
    verdict, slots = reruns.verdict_of(service), Replicas(service, tasks, {}).slots
    has_failed = verdict.outcome == REVISION_OUTCOME_FAILED and not dependency_wait(service)
    if has_failed and any(_must_not_restart(service, task) for task in tasks):
        return _UNHEALTHY
    if any(one.state is ReplicaState.ABANDONED for one in slots) or (
        has_failed and not (verdict.is_unplaceable or service.paused)
    ):
        return "failed"
    return _UNPLACED if has_failed else ""


def _must_not_restart(service: Service, task: Task) -> bool:
    if not service.proven_version and is_still_starting(task):
        return True  # a first version may be creating its schema in another service
    return may_become_healthy(task) and may_be_changing_data(task)


def _run_to_repeat(service: Service, tasks: Sequence[Task], reruns: Reruns) -> str:
    if run_failure(service, tasks):
        return "failed"
    if reruns.take_over and is_running_migration(service, tasks):
        return "running"
    return "undone" if reruns.is_undone and reruns.is_undone(service) else ""


def is_running_migration(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether a service is a migration that stopping would leave half done."""
    return (
        runs_to_completion(service)
        and not service.removing
        and any(
            should_run(task) and TASK_STATE_STARTING <= task.status.state <= TASK_STATE_RUNNING
            for task in tasks
        )
    )


def _differs_only_in_restart_condition(service: Service, spec: ServiceSpec) -> bool:
    changed = Service()
    changed.CopyFrom(service)
    changed.spec.task.restart.condition = spec.task.restart.condition
    return spec != service.spec and spec == changed.spec and runs_to_completion(changed)
