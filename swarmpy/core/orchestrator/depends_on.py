"""Evaluates `depends_on`: finds a service's unmet dependencies, and detects dependency cycles."""

from __future__ import annotations

import graphlib
from collections.abc import Callable, Iterable, Sequence

from swarmpy.core.model.job_status import is_slot_complete
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import desired_replicas, is_job, recorded_job_status
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import has_completed, is_serving, should_run
from swarmpy.core.validation.errors import ErrorList
from swarmpy.pb.objects_pb2 import JOB_STATE_COMPLETE, Node, Service, Task
from swarmpy.pb.specs_pb2 import (
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    Dependency,
    DependencyCondition,
    ServiceSpec,
)
from swarmpy.pb.types_pb2 import TASK_STATE_COMPLETE, TASK_STATE_RUNNING, TASK_STATE_STARTING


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


_AWAITED = frozenset({TASK_STATE_STARTING, TASK_STATE_RUNNING, TASK_STATE_COMPLETE})


def unmet_dependencies(
    service: Service,
    find: Callable[[str], Service | None],
    tasks_of: Callable[[Service], Iterable[Task]],
    node_of: Callable[[str], Node | None],
) -> tuple[Dependency, ...]:
    """Return the unmet entries of `depends_on`, in order.

    `find` looks up a service by name and `node_of` a node by id. A dependency on a service with
    zero
    replicas is always met; one on a service that does not exist never is.
    """

    def is_met(condition: DependencyCondition.ValueType, other: Service) -> bool:
        tasks = list(tasks_of(other))
        up = [task for task in tasks if not is_down(node_of(task.node_id))]
        return _is_met(condition, other, tasks, up)

    return tuple(
        dependency
        for dependency in service.spec.depends_on
        if (other := find(dependency.service)) is None or not is_met(dependency.condition, other)
    )


def describe_dependency(dependency: Dependency, other: Service | None) -> str:
    """Describe the awaited condition: "db is ready". `other` is the service, if it exists."""
    if other is None:
        return f"service {dependency.service} exists"
    if dependency.condition == DEPENDENCY_CONDITION_COMPLETED or is_job(other):
        return f"{dependency.service} has completed"
    ready = dependency.condition == DEPENDENCY_CONDITION_HEALTHY
    return f"{dependency.service} {'is ready' if ready else 'is running'}"


def may_satisfy_dependency(old: Task | None, new: Task | None) -> bool:
    """Return whether this task change may satisfy a dependency."""
    if new is None or new.status.state not in _AWAITED:
        return False
    if old is None or old.status.state != new.status.state:
        return True
    return old.status.unready != new.status.unready


def _is_met(
    condition: DependencyCondition.ValueType,
    service: Service,
    tasks: list[Task],
    up: list[Task],
) -> bool:
    """Evaluate one condition. `up` holds the tasks that are not on a down node."""
    if service.removing:
        return False
    if is_job(service):
        return recorded_job_status(service).state == JOB_STATE_COMPLETE
    if desired_replicas(service) == 0:
        return True
    if condition == DEPENDENCY_CONDITION_STARTED:
        return any(map(_has_started, up)) or any(map(has_completed, tasks))
    if condition == DEPENDENCY_CONDITION_HEALTHY:
        return any(map(is_serving, up))
    return _has_completed(service, tasks)


def _has_completed(service: Service, tasks: list[Task]) -> bool:
    slots = [slot for slot in slots_of(tasks) if slot.holders]
    required = desired_replicas(service) or len(slots)
    return bool(slots) and sum(is_slot_complete(slot) for slot in slots) >= required


def _has_started(task: Task) -> bool:
    return task.status.state in {TASK_STATE_STARTING, TASK_STATE_RUNNING} and should_run(task)
