"""Says which services a service still waits for before its first tasks are made.

Whether services that wait for each other can start in any order at all.
"""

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
    """Raise InvalidInput when services as they shall be wait for themselves, be it through others.

    Of two specs of one name, the one that is wanted counts.
    """
    if not any(spec.depends_on for spec in wanted):
        return
    others = (row.spec for row in present if row.spec.depends_on)
    faults = Faults()
    check_order({spec.name: spec for spec in (*others, *wanted)}.values(), faults)
    faults.raise_any()


def check_order(specs: Iterable[ServiceSpec], faults: Faults) -> None:
    """Note services that each wait for the next, round in a circle."""
    order = graphlib.TopologicalSorter(
        {spec.name: [wait.service for wait in spec.depends_on] for spec in specs}
    )
    try:
        order.prepare()
    except graphlib.CycleError as cycle:
        circle: list[str] = cycle.args[1]
        faults.add(
            f"services[{circle[-1]}].depends_on",
            "goes round in a circle: " + " -> ".join(reversed(circle)),
            "an order to start in",
            "remove one of these",
        )


_AWAITED = frozenset({TASK_STATE_STARTING, TASK_STATE_RUNNING, TASK_STATE_COMPLETE})


def unmet(
    service: Service,
    find: Callable[[str], Service | None],
    tasks_of: Callable[[Service], Iterable[Task]],
    node_of: Callable[[str], Node | None],
) -> tuple[Dependency, ...]:
    """Return what of `depends_on` does not hold yet, in order.

    `find` returns the service of a name, `node_of` the node of an id. One that asks for no tasks
    is waited for by nobody, one that nothing is named by everybody.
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
    """Return what is waited for: "db is ready". `other` is the service of that name."""
    if other is None:
        return f"there is a service {wait.service}"
    if wait.condition == DEPENDENCY_CONDITION_COMPLETED or is_job(other):
        return f"{wait.service} has completed"
    ready = wait.condition == DEPENDENCY_CONDITION_HEALTHY
    return f"{wait.service} {'is ready' if ready else 'runs'}"


def is_news(old: Task | None, new: Task | None) -> bool:
    """Say whether somebody may have waited for this change of a task."""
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
    """`up` are those of its tasks whose nodes are heard from."""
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
