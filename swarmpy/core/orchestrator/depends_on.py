"""Evaluates `depends_on`: when a version of a service may start, and dependency cycles.

    db       updated ── healthy │
    migrate                     │ runs ── completed │
    web      previous version serves ────────────── │ rolling update

Each version waits once. The result is stored in `Service.dependencies`, so an update that has begun
is not interrupted, and a new leader continues the wait. A version that a rollback restored does not
wait. After a stop, every version waits again.
"""

import graphlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from math import inf
from typing import NamedTuple

from swarmpy.core.model import events
from swarmpy.core.model.actions import Action, SetDependencyStatus
from swarmpy.core.model.job_status import is_slot_complete
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import (
    SETTLED_ROLLOUT_STATES,
    dependency_wait,
    desired_replicas,
    is_current_version,
    is_job,
    is_restored,
    is_skipped,
    phase,
    recorded_job_status,
    runs_to_completion,
)
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import (
    has_completed,
    has_failed,
    is_healthy,
    is_serving,
    is_unschedulable,
    is_working,
    occupies_slot,
    should_run,
    unhealthy_since_ms,
)
from swarmpy.core.status.replicas import Replicas, ReplicaState, failing_task_id, is_updated
from swarmpy.core.storage.writers import takes_over_data
from swarmpy.core.validation.errors import ErrorList
from swarmpy.pb.objects_pb2 import (
    JOB_STATE_COMPLETE,
    JOB_STATE_FAILED,
    REVISION_OUTCOME_FAILED,
    REVISION_OUTCOME_IN_PROGRESS,
    ROLLOUT_STATE_PAUSED,
    DependencyStatus,
    Node,
    Service,
    Task,
    Verdict,
)
from swarmpy.pb.specs_pb2 import (
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    Dependency,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import TASK_STATE_PENDING, TASK_STATE_RUNNING, TASK_STATE_STARTING

type ServiceByName = Callable[[str], Service | None]
type TasksOf = Callable[[Service], Iterable[Task]]
type NodeById = Callable[[str], Node | None]


def reject_dependency_cycle(desired: Sequence[ServiceSpec], existing: Iterable[Service]) -> None:
    """Raise InvalidInput if the desired specs would create a dependency cycle.

    A desired spec replaces the existing service of the same name.
    """
    if not any(spec.depends_on for spec in desired):
        return
    others = (service.spec for service in existing if service.spec.depends_on)
    errors = ErrorList()
    check_dependency_cycles({spec.name: spec for spec in (*others, *desired)}.values(), errors)
    errors.raise_any()


def check_dependency_cycles(specs: Iterable[ServiceSpec], errors: ErrorList) -> None:
    """Add a validation error if the services' dependencies form a cycle."""
    order = graphlib.TopologicalSorter(
        {spec.name: [dependency.service for dependency in spec.depends_on] for spec in specs}
    )
    try:
        order.prepare()
    except graphlib.CycleError as cycle:
        path: list[str] = cycle.args[1]
        errors.add(
            f"services[{path[-1]}].depends_on",
            "has a dependency cycle: " + " -> ".join(reversed(path)),
            "a valid start order",
            "remove one of these dependencies",
        )


def is_awaited_to_completion(service: Service, dependents: Iterable[ServiceSpec]) -> bool:
    """Return whether one of these specs waits until the service has completed."""
    return any(
        dependency.service == service.spec.name and _needs_completion(dependency, service)
        for spec in dependents
        for dependency in spec.depends_on
    )


def dependencies_of(
    service: Service, find: ServiceByName, *, only_required: bool = False
) -> list[Dependency]:
    """Return the entries of `depends_on`, followed by those of the dependencies, recursively."""

    def entries(row: Service) -> list[Dependency]:
        return [one for one in row.spec.depends_on if not (only_required and one.optional)]

    found = entries(service)
    seen = {service.spec.name}
    for dependency in found:
        if dependency.service not in seen and (other := find(dependency.service)) is not None:
            seen.add(dependency.service)
            found += entries(other)
    return found


def unmet_dependencies(
    service: Service, find: ServiceByName, tasks_of: TasksOf, node_of: NodeById
) -> tuple[Dependency, ...]:
    """Return the unmet entries of `depends_on` in order, or else the unmet indirect migrations.

    A dependency on a service with zero replicas is always met; one on a service that does not exist
    never is. An optional one is also met if that service is missing or failing.
    """

    def is_met(dependency: Dependency) -> bool:
        other = find(dependency.service)
        if dependency.optional and (other is None or _is_failing(other, list(tasks_of(other)))):
            return True
        return other is not None and _is_met(service, dependency, other, tasks_of(other), node_of)

    direct = tuple(entry for entry in service.spec.depends_on if not is_met(entry))
    return direct or tuple(
        {
            entry.service: entry
            for entry in dependencies_of(service, find, only_required=True)
            if (other := find(entry.service)) is not None
            and _needs_completion(entry, other)
            and not is_met(entry)
        }.values()
    )


class _Failure(NamedTuple):
    message: str = ""
    task_id: str = ""


def record_dependencies(  # noqa: PLR0913  the lookups of one view
    service: Service,
    find: ServiceByName,
    tasks_of: TasksOf,
    node_of: NodeById,
    *,
    deployed: Mapping[str, int],
    verdict_of: Callable[[Service], Verdict],
    now_ms: int,
) -> list[Action]:
    """Return the actions that record the wait of a version that has not been allowed to start yet.

    `deployed` holds the spec versions of the newest revision of the service's stack, by name.
    """
    tasks, recorded = list(tasks_of(service)), dependency_wait(service)
    met = DependencyStatus(met_version=service.spec_version, met_at_ms=now_ms)
    after_stop = service.dependencies.after_stop
    has_begun = is_restored(service) or any(is_current_version(service, task) for task in tasks)
    if any(map(is_serving, tasks)) if after_stop else has_begun:
        return [SetDependencyStatus(service.id, met)]
    failures = dict(_rolled_back(service, find, deployed))
    failures.update(_unproven(service, tasks, find, verdict_of))
    unmet = (one.service for one in unmet_dependencies(service, find, tasks_of, node_of))
    # One that takes over this service's data waits for it, so this one cannot wait too.
    for name in (name for name in unmet if not takes_over_data(find(name), service, tasks)):
        if (other := find(name)) is not None:
            failures.setdefault(name, _failure(other, list(tasks_of(other))))
        elif not tasks:
            failures[name] = _Failure()
        elif recorded is not None and name in recorded.waiting_for:
            failures[name] = _Failure(f"{name} was removed")
    if not failures:
        return [SetDependencyStatus(service.id, met)]
    status = DependencyStatus(met_version=service.dependencies.met_version, after_stop=after_stop)
    if desired_replicas(service) != 0:
        status.waiting_version = service.spec_version
        status.waiting_for.extend(failures)
        failed = (failure for failure in failures.values() if failure.message)
        status.failure, status.failed_task_id = next(failed, _Failure())
    if status == service.dependencies:
        return []
    actions: list[Action] = [SetDependencyStatus(service.id, status)]
    if status.failure and (recorded is None or not recorded.failure):
        message = f"the new version is not started: {status.failure}"
        actions.append(events.service_event(service, "DependencyFailed", message, warning=True))
    return actions


def _unproven(
    service: Service,
    tasks: Sequence[Task],
    find: ServiceByName,
    verdict_of: Callable[[Service], Verdict],
) -> Iterator[tuple[str, _Failure]]:
    """Yield the dependencies that are newer than the serving version, and have not worked yet.

    That version does without them, so it is not replaced for one that has merely started.
    """
    serving_ms = min((task.created_at_ms for task in tasks if is_serving(task)), default=inf)
    for other in (find(one.service) for one in service.spec.depends_on if not one.optional):
        if other is None or other.stack_id != service.stack_id or other.proven_version:
            continue
        verdict = verdict_of(other)
        is_open = verdict.outcome in {REVISION_OUTCOME_IN_PROGRESS, REVISION_OUTCOME_FAILED}
        is_new = serving_ms < other.created_at_ms and not runs_to_completion(other)
        if is_open and is_new and not (is_job(other) or takes_over_data(other, service, tasks)):
            yield other.spec.name, _Failure(verdict.message)


def _rolled_back(
    service: Service, find: ServiceByName, deployed: Mapping[str, int]
) -> Iterator[tuple[str, _Failure]]:
    """Yield the dependencies that left the revision for which the service is still waiting."""
    if is_restored(service):  # it has left that revision too
        return
    if service.dependencies.met_version >= deployed.get(service.spec.name, 0):
        return
    for dependency in dependencies_of(service, find, only_required=True):
        name, other = dependency.service, find(dependency.service)
        if (
            other is not None
            and is_restored(other)
            and 0 < deployed.get(name, 0) < other.spec_version
        ):
            yield name, _Failure(f"{name} was rolled back")


def _failure(service: Service, tasks: Sequence[Task]) -> _Failure:
    """Return why an unmet dependency will not be met without a correction, if that is known."""
    if (wait := dependency_wait(service)) is not None:
        return _Failure(wait.failure, wait.failed_task_id)
    if phase(service).is_stopped:
        return _Failure(f"{service.spec.name} is stopped")
    message = run_failure(service, tasks)
    if not message and service.rollout.state == ROLLOUT_STATE_PAUSED:
        message = f"the update of {service.spec.name} is paused: {service.rollout.message}"
    if not (message or is_job(service) or runs_to_completion(service)):
        message = _ignored_check(service, tasks)
    return _Failure(message, failing_task_id(tasks, service.spec_version) if message else "")


def _is_failing(service: Service, tasks: Sequence[Task]) -> bool:
    """Return whether the wait for an optional dependency ends. As in Compose, one failure does."""
    return bool(_failure(service, tasks).message) or any(
        has_failed(task) or unhealthy_since_ms(task) or _fits_no_node(task)
        for task in tasks
        if is_current_version(service, task)
    )


def _fits_no_node(task: Task) -> bool:
    """A task that waits for its data to be located or handed over is still NEW."""
    return task.status.state == TASK_STATE_PENDING and is_unschedulable(task)


def _ignored_check(service: Service, tasks: Sequence[Task]) -> str:
    """Describe a check that all tasks fail, and that their own deployment has ignored."""
    current = [task for task in tasks if occupies_slot(task)]
    if not current or _is_being_updated(service, tasks):
        return ""
    if not all(is_working(task) and unhealthy_since_ms(task) for task in current):
        return ""
    return f"{service.spec.name} is not healthy: {events.describe_failing_check(current[0].status)}"


def run_failure(service: Service, tasks: Iterable[Task]) -> str:
    """Return why the current version of a job or migration has failed, or ""."""
    if is_job(service):
        job = recorded_job_status(service)
        is_failed = job.state == JOB_STATE_FAILED and not is_skipped(service)
        return f"job {service.spec.name} failed: {job.message}" if is_failed else ""
    slots = Replicas(service, tasks, {}).slots if runs_to_completion(service) else ()
    unfinished = (replica for replica in slots if replica.state is not ReplicaState.COMPLETED)
    return next(filter(None, (replica.failure(replica.crashes()) for replica in unfinished)), "")


def has_run_to_completion(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether the current version has completed in every slot, or need not run."""
    if is_skipped(service):
        return True
    if is_job(service):
        return recorded_job_status(service).state == JOB_STATE_COMPLETE
    all_tasks = list(tasks)
    current = slots_of(task for task in all_tasks if is_current_version(service, task))
    required = desired_replicas(service) or sum(bool(slot.holders) for slot in slots_of(all_tasks))
    return 0 < required <= sum(bool(slot.holders) and is_slot_complete(slot) for slot in current)


def describe_dependency(dependency: Dependency, other: Service | None) -> str:
    """Describe the awaited condition: "db is ready". `other` is the service, if it exists."""
    if other is None:
        return f"service {dependency.service} exists"
    if _needs_completion(dependency, other):
        return f"{dependency.service} has completed"
    ready = dependency.condition == DEPENDENCY_CONDITION_HEALTHY
    return f"{dependency.service} {'is ready' if ready else 'is running'}"


def _needs_completion(dependency: Dependency, other: Service) -> bool:
    return dependency.condition == DEPENDENCY_CONDITION_COMPLETED or is_job(other)


def _is_met(
    service: Service,
    dependency: Dependency,
    other: Service,
    other_tasks: Iterable[Task],
    node_of: NodeById,
) -> bool:
    """Evaluate one dependency of `service`, which names `other`."""
    is_starting = other.dependencies.after_stop and not phase(other).is_stopped
    if is_job(other) or is_starting:  # a job's TTL may be removing it
        return not is_starting and has_run_to_completion(other, ())
    is_idle = desired_replicas(other) == 0 or (phase(other).is_stopped and service.cron_job_id)
    if other.removing or is_idle or is_skipped(other):
        return not other.removing
    tasks = list(other_tasks)
    up = [task for task in tasks if not is_down(node_of(task.node_id))]
    if dependency.condition == DEPENDENCY_CONDITION_COMPLETED:
        known = (task for task in tasks if task.slot or has_completed(task) or task in up)
        return has_run_to_completion(other, known)
    is_deployed_together = other.stack_id == service.stack_id and not service.cron_job_id
    has_run = service.dependencies.met_version == service.spec_version or is_restored(service)
    if is_deployed_together and not has_run and _is_being_updated(other, up):
        return False
    if dependency.condition == DEPENDENCY_CONDITION_STARTED:
        completed = (task for task in tasks if has_completed(task) and is_updated(other, task))
        return any(map(_has_started, up)) or any(completed)
    return any(is_healthy(task) and should_run(task) for task in up)


def _is_being_updated(service: Service, tasks: Iterable[Task]) -> bool:
    return service.rollout.state not in SETTLED_ROLLOUT_STATES or any(
        occupies_slot(task) and not is_updated(service, task) for task in tasks
    )


def _has_started(task: Task) -> bool:
    return task.status.state in {TASK_STATE_STARTING, TASK_STATE_RUNNING} and should_run(task)
