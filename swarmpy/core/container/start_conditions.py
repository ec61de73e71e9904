"""Evaluates `depends_on` between the containers of one pod.

As in Compose, a condition delays only the first start of a container.
"""

from collections.abc import Iterable, Sequence

from swarmpy.pb.health_pb2 import FailingCheck
from swarmpy.pb.objects_pb2 import Task
from swarmpy.pb.specs_pb2 import (
    DEPENDENCY_CONDITION_COMPLETED,
    DEPENDENCY_CONDITION_HEALTHY,
    DEPENDENCY_CONDITION_STARTED,
    ContainerDependency,
)
from swarmpy.pb.types_pb2 import ContainerStatus

_VERBS = {
    DEPENDENCY_CONDITION_STARTED: "start",
    DEPENDENCY_CONDITION_HEALTHY: "become healthy",
    DEPENDENCY_CONDITION_COMPLETED: "complete",
}


def waiting_containers(
    task: Task, statuses: Iterable[ContainerStatus], failing_checks: Sequence[FailingCheck]
) -> dict[str, str]:
    """Return the name of each container that may not start yet -> what it is waiting for."""
    if not task.container_dependencies:
        return {}
    by_name = {status.name: status for status in statuses}
    checks = {check.container: check for check in failing_checks}
    waiting = {}
    for dependency in task.container_dependencies:
        own, other = by_name.get(dependency.container), by_name.get(dependency.awaited)
        if own is None or other is None:
            continue  # the task has an earlier version of the service
        if not own.run_id and not _is_met(dependency, other, checks.get(other.name)):
            waiting[own.name] = f"waiting for {other.name} to {_VERBS[dependency.condition]}"
    return waiting


def _is_met(
    dependency: ContainerDependency, other: ContainerStatus, check: FailingCheck | None
) -> bool:
    is_unhealthy = check is not None and bool(check.since_ms)
    if dependency.optional and (other.exited or is_unhealthy):
        return True
    if dependency.condition == DEPENDENCY_CONDITION_HEALTHY:
        return other.ready and check is None  # under a health rule, `ready` ignores the check
    if dependency.condition == DEPENDENCY_CONDITION_COMPLETED:
        return other.exited and not other.exit_code
    return bool(other.run_id)
