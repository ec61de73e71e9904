"""Builds the pending reason of an unschedulable task, and the event that reports it.

The reason lists each unmet requirement with the number of nodes that fail it, and the closest
match. It is stored in every pending task, so it omits free capacity, which changes with every
placement. `swarmpy why` shows those numbers for each node.

A task that is bound to a node by its volumes can run nowhere else. Its reason suggests repairing
that node, reattaching the volumes if the host has rejoined as a new node, or recovering them.
"""

from collections.abc import Callable, Iterable, Iterator, Sequence

from swarmpy.core.model.actions import Action, SetPendingReason
from swarmpy.core.model.events import RecordEvent, lost_node_hint, removed_node_hint, task_event
from swarmpy.core.model.node import is_down, needs_repair
from swarmpy.core.scheduler.filters.base import Filter, TaskRequirements
from swarmpy.core.scheduler.filters.node import Ready
from swarmpy.core.scheduler.filters.pipeline import FILTERS, applicable_filters
from swarmpy.core.scheduler.node_info import NodeInfo
from swarmpy.pb.objects_pb2 import Task


def unschedulable_events(
    actions: Iterable[Action],
    get: Callable[[str], Task],
    tasks_of: Callable[[str], Iterable[Task]],
) -> Iterator[RecordEvent]:
    """Yield an event for each service that had no task with a pending reason before these actions.

    `get` looks up a task by id, and `tasks_of` returns the tasks of a service id.
    """
    seen: set[str] = set()
    for action in actions:
        if not isinstance(action, SetPendingReason):
            continue
        task = get(action.task_id)
        if task.service_id in seen:
            continue
        seen.add(task.service_id)
        if not any(other.pending_reason for other in tasks_of(task.service_id)):
            yield task_event(task, "NoNode", action.reason, warning=True)


_READY = Ready()


def volume_bound_reason(requirements: TaskRequirements, task: Task, info: NodeInfo | None) -> str:
    """Return one line with the node that holds the task's volumes and why it cannot run
    the task.
    """
    names = task.bound_by.split(", ")
    volumes = f"volume {names[0]} is" if len(names) == 1 else f"volumes {task.bound_by} are"
    commands = " and ".join(f"`swarmpy volume reattach {name} NODE`" for name in names)
    reattach = f"{commands} (`swarmpy volume ls` shows which nodes hold the data)"
    if info is None:
        return (
            f"{volumes} on node {task.node_id}, which is no longer in the swarm; "
            f"{removed_node_hint(task.node_id)}; if it rejoined as a new node, run {reattach}"
        )
    where = f"{volumes} on node {info.name}"
    if not _READY.passes(requirements, info):
        message = (
            f"{where}, which {_READY.explain(requirements, info)}; "
            f"{_READY.remedy(requirements, info)}"
        )
        may_have_left = is_down(info.node) and not info.node.status.engine_silence
        return (
            f"{message}, or, if it rejoined as a new node, run {reattach}; "
            f"{lost_node_hint(info.node, info.id)}"
            if may_have_left
            else message
        )
    lacking = [
        check.describe(requirements)
        for check in applicable_filters(FILTERS, requirements)
        if not check.passes(requirements, info)
    ]
    return f"{where}, which cannot run the task; needs {', '.join(lacking) or 'a retry'}"


type FilterFailures = tuple[NodeInfo, Sequence[Filter]]
"""A node and the filters that it fails."""


def pending_reason(requirements: TaskRequirements, nodes: Iterable[NodeInfo]) -> str:
    """Return one line with the unmet requirements and a fix for the closest node."""
    failures = _filter_failures(requirements, nodes)
    if not failures:
        return "the swarm has no nodes"
    missing = []
    for check in applicable_filters(FILTERS, requirements):
        count = sum(check in failed for _, failed in failures)
        if count:
            missing.append(
                (-count, f"{check.describe(requirements)} (missing on {count} of {len(failures)})")
            )
    needs = ", ".join(text for _, text in sorted(missing))
    return (
        f"no suitable node; needs {needs}; closest match is "
        f"{_closest_node_remedy(requirements, failures)}"
    )


def nearest_miss(requirements: TaskRequirements, nodes: Iterable[NodeInfo]) -> str:
    """Return the node that fails the fewest filters with a fix, or "" if a node passes all."""
    failures = _filter_failures(requirements, nodes)
    return (
        _closest_node_remedy(requirements, failures)
        if failures and all(failed for _, failed in failures)
        else ""
    )


def _filter_failures(
    requirements: TaskRequirements, nodes: Iterable[NodeInfo]
) -> list[FilterFailures]:
    filters = applicable_filters(FILTERS, requirements)
    return [
        (info, [check for check in filters if not check.passes(requirements, info)])
        for info in nodes
    ]


def _closest_node_remedy(requirements: TaskRequirements, failures: Iterable[FilterFailures]) -> str:
    """Repairing a node is preferred to changing the service."""

    def distance(failure: FilterFailures) -> tuple[int, bool, str, str]:
        info, failed = failure
        is_broken = is_down(info.node) or needs_repair(info.node)
        return len(failed), not is_broken, info.name, info.id

    info, failed = min(failures, key=distance)
    return f"{info.name}: " + "; ".join(check.remedy(requirements, info) for check in failed)
