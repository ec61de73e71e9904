"""Decides whether the previous version may start on the data of a failed update.

It must not run on data that the failed version has converted. So a node compares the files of each
new task with their state before its start: when the task ends, and once on request while it runs.
A missing result counts as a change. core/orchestrator/replacement.py acts on this.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from swarmpy.core.model.actions import CompareData
from swarmpy.core.model.node import is_down
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import (
    is_being_stopped,
    is_terminated,
    may_have_started,
)
from swarmpy.core.orchestrator.stop_first import may_be_running
from swarmpy.core.storage.model import writes_exclusive_data
from swarmpy.pb.objects_pb2 import (
    DATA_CHECK_FINAL,
    DATA_CHECK_INTERIM,
    DataChanges,
    Node,
    Service,
    Task,
)


class Fallback(NamedTuple):
    """What is known about the data that the previous version would find."""

    obstacle: DataChanges | None = None
    is_pending: bool = False
    """There is no obstacle so far, but a node has yet to report."""
    requests: tuple[CompareData, ...] = ()
    """The actions that ask for those reports."""

    @property
    def is_allowed(self) -> bool:
        return self.obstacle is None and not self.is_pending


def assess(service: Service, tasks: Iterable[Task], nodes: Mapping[str, Node]) -> Fallback:
    """Assess the versions of a service after the proven one. `tasks` are all its tasks."""
    if service.data_changed_version > service.proven_version:
        return Fallback(service.data_changes)
    return assess_tasks([x for x in tasks if x.spec_version > service.proven_version], nodes.get)


def assess_tasks(tasks: Collection[Task], find_node: Callable[[str], Node | None]) -> Fallback:
    is_pending, requests = False, []
    for task in sorted(filter(writes_exclusive_data, tasks), key=oldest_first):
        status, changes = task.status, None
        if is_terminated(task):
            changes = final_changes(task)
        elif may_be_running(task) and is_down(find_node(task.node_id)):
            changes = DataChanges(error="its node is down")
        elif may_have_started(task) and not status.data_check:
            changes = final_changes(task)
        elif is_being_stopped(task):
            is_pending |= may_be_running(task)
        elif status.data_check == DATA_CHECK_INTERIM:
            changes = status.data_changes if status.data_changes.ByteSize() else None
        elif may_have_started(task):
            is_pending = True
            requests += [] if task.data_watch.is_requested else [CompareData(task.id)]
        if changes:
            return Fallback(changes)
    return Fallback(None, is_pending, tuple(requests))


def may_still_write(service: Service, tasks: Iterable[Task]) -> bool:
    """Return whether a task of a version after the proven one can yet change the data."""
    unproven = (task for task in tasks if task.spec_version > service.proven_version)
    return any(not is_terminated(task) and writes_exclusive_data(task) for task in unproven)


def has_untouched_data(
    service: Service, tasks: Collection[Task], nodes: Mapping[str, Node]
) -> bool:
    """Return whether the data is certain to stay as the proven version has left it."""
    return not may_still_write(service, tasks) and assess(service, tasks, nodes).is_allowed


def final_changes(task: Task) -> DataChanges | None:
    """Return what a task that will report nothing more may have changed, if anything."""
    status = task.status
    if status.data_check == DATA_CHECK_FINAL:
        return status.data_changes if status.data_changes.ByteSize() else None
    is_unknown = (may_have_started(task) or may_be_running(task)) and writes_exclusive_data(task)
    return DataChanges(error="its node has not compared them") if is_unknown else None


def last_started(service: Service, tasks: Iterable[Task]) -> Task | None:
    """Return the newest task of a version after the proven one whose container has run."""
    unproven = (task for task in tasks if task.spec_version > service.proven_version)
    started = filter(may_have_started, unproven)
    return max(started, key=oldest_first, default=None)


def describe_changes(changes: DataChanges) -> str:
    return ", ".join(changes.files) or f"unknown files ({changes.error})"
