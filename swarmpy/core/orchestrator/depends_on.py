"""Evaluates `depends_on`: finds a service's unmet dependencies, and detects dependency cycles."""

from __future__ import annotations

import graphlib
from collections.abc import Callable, Iterable, Sequence

from swarmpy.core.model.job_status import is_done
from swarmpy.core.model.node import is_down
from swarmpy.core.model.service import is_job, recorded, size_of
from swarmpy.core.model.slots import slots_of
from swarmpy.core.model.task import counts_for_service, has_completed, wants_to_run
from swarmpy.core.validation.errors import Faults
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


def refuse_circle(wanted: Sequence[ServiceSpec], present: Iterable[Service]) -> None:
    """Raise InvalidInput if the desired specs would create a dependency cycle.

    A desired spec replaces the existing service of the same name.
    """
    if not any(spec.depends_on for spec in wanted):
        return
    others = (row.spec for row in present if row.spec.depends_on)
    faults = Faults()
    check_order({spec.name: spec for spec in (*others, *wanted)}.values(), faults)
    faults.raise_any()


def check_order(specs: Iterable[ServiceSpec], faults: Faults) -> None:
    """Add a validation error if the services' dependencies form a cycle."""
    order = graphlib.TopologicalSorter(
        {spec.name: [wait.service for wait in spec.depends_on] for spec in specs}
    )
    try:
        order.prepare()
    except graphlib.CycleError as cycle:
        circle: list[str] = cycle.args[1]
        faults.add(
            f"services[{circle[-1]}].depends_on",
            "has a dependency cycle: " + " -> ".join(reversed(circle)),
            "a valid start order",
            "remove one of these dependencies",
        )


_AWAITED = frozenset({TASK_STATE_STARTING, TASK_STATE_RUNNING, TASK_STATE_COMPLETE})


def unmet(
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

    def holds(condition: DependencyCondition.ValueType, other: Service) -> bool:
        tasks = list(tasks_of(other))
        up = [task for task in tasks if not is_down(node_of(task.node_id))]
        return _holds(condition, other, tasks, up)

    return tuple(
        wait
        for wait in service.spec.depends_on
        if (other := find(wait.service)) is None or not holds(wait.condition, other)
    )


def in_words(wait: Dependency, other: Service | None) -> str:
    """Describe the awaited condition: "db is ready". `other` is the service, if it exists."""
    if other is None:
        return f"service {wait.service} exists"
    if wait.condition == DEPENDENCY_CONDITION_COMPLETED or is_job(other):
        return f"{wait.service} has completed"
    ready = wait.condition == DEPENDENCY_CONDITION_HEALTHY
    return f"{wait.service} {'is ready' if ready else 'is running'}"


def is_news(old: Task | None, new: Task | None) -> bool:
    """Return whether this task change may satisfy a dependency."""
    if new is None or new.status.state not in _AWAITED:
        return False
    if old is None or old.status.state != new.status.state:
        return True
    return old.status.unready != new.status.unready


def _holds(
    condition: DependencyCondition.ValueType,
    service: Service,
    tasks: list[Task],
    up: list[Task],
) -> bool:
    """Evaluate one condition. `up` holds the tasks that are not on a down node."""
    if service.removing:
        return False
    if is_job(service):
        return recorded(service).state == JOB_STATE_COMPLETE
    if size_of(service) == 0:
        return True
    if condition == DEPENDENCY_CONDITION_STARTED:
        return any(map(_is_up, up)) or any(map(has_completed, tasks))
    if condition == DEPENDENCY_CONDITION_HEALTHY:
        return any(map(counts_for_service, up))
    return _has_completed(service, tasks)


def _has_completed(service: Service, tasks: list[Task]) -> bool:
    slots = [slot for slot in slots_of(tasks) if slot.holders]
    wanted = size_of(service) or len(slots)
    return bool(slots) and sum(is_done(slot) for slot in slots) >= wanted


def _is_up(task: Task) -> bool:
    return task.status.state in {TASK_STATE_STARTING, TASK_STATE_RUNNING} and wants_to_run(task)
