"""Decides whether a failed update may start the previous version again, and tells the user if not.

The previous version must not run on data that the failed one has converted. So a node compares the
files of each new task with their state before its start: when the task ends, and once on request
while it runs. A missing result counts as a change. core/orchestrator/replacement.py acts on this.
"""

from collections.abc import Callable, Collection, Iterable, Mapping
from typing import NamedTuple

from swarmpy.core.findings.catalogue.fallback import KEEPS_RUNNING, STAYS_DOWN
from swarmpy.core.model.actions import CompareData
from swarmpy.core.model.node import is_down
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import awaits_health, is_current_version
from swarmpy.core.model.slots import oldest_first
from swarmpy.core.model.task import (
    is_being_stopped,
    is_serving,
    is_terminated,
    may_become_healthy,
    may_have_started,
    unhealthy_since_ms,
)
from swarmpy.core.orchestrator.stop_first import may_be_running
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.storage.model import writes_data
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import (
    DATA_CHECK_FINAL,
    DATA_CHECK_INTERIM,
    ROLLOUT_STATE_PAUSED,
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
    for task in sorted(filter(writes_data, tasks), key=oldest_first):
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
    return any(not is_terminated(task) and writes_data(task) for task in unproven)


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
    is_unknown = (may_have_started(task) or may_be_running(task)) and writes_data(task)
    return DataChanges(error="its node has not compared them") if is_unknown else None


def last_started(service: Service, tasks: Iterable[Task]) -> Task | None:
    """Return the newest task of a version after the proven one whose container has run."""
    unproven = (task for task in tasks if task.spec_version > service.proven_version)
    started = filter(may_have_started, unproven)
    return max(started, key=oldest_first, default=None)


def describe_changes(changes: DataChanges) -> str:
    return ", ".join(changes.files) or f"unknown files ({changes.error})"


def _has_failed_update(replicas: Replicas) -> bool:
    """Return whether an update has failed, and there is a version that could return."""
    service = replicas.service
    if not service.proven_version or follows_kubernetes_rules(service.spec.task):
        return False
    # Crashes can fail a deployment before probation pauses its update.
    has_crashes = any(x.HasField("data_watch") and x.previous.failures > 1 for x in replicas.tasks)
    return service.rollout.state == ROLLOUT_STATE_PAUSED or has_crashes


def _previous_serves(replicas: Replicas) -> bool:
    proven_version = replicas.service.proven_version
    return any(is_serving(task) for task in replicas.tasks if task.spec_version <= proven_version)


def _is_mostly_down(replicas: Replicas) -> bool:
    """Return whether a service is down, or is up only between two crashes."""
    has_crashes = all(task.previous.failures > 1 for task in replicas.tasks if is_serving(task))
    return not replicas.ready or has_crashes


def _keeps_failing(replicas: Replicas) -> bool:
    """Return whether a service is mostly down, or has failed its probation."""
    return _is_mostly_down(replicas) or replicas.service.rollout.has_crash_loop


def is_undecided(replicas: Replicas) -> bool:
    """Return whether it is too early after a failure to tell whether a service stays down."""
    service, tasks = replicas.service, replicas.all_tasks
    if service.retirement.replaced:
        return not service.retirement.HasField("data_changes")
    if not _has_failed_update(replicas) or _previous_serves(replicas):
        return False
    if assess(service, tasks, replicas.nodes).obstacle:
        return not _keeps_failing(replicas)
    return service.rollout.state == ROLLOUT_STATE_PAUSED and may_still_write(service, tasks)


def blocking_changes(replicas: Replicas) -> DataChanges | None:
    """Return the changes of a failed version that keep the previous one from returning."""
    service = replicas.service
    if service.retirement.HasField("data_changes"):
        return service.retirement.data_changes
    if not _has_failed_update(replicas):
        return None
    return assess(service, replicas.all_tasks, replicas.nodes).obstacle


def stays_down(replicas: Replicas) -> Finding | None:
    """Return the finding for a service whose data keeps its previous version from returning."""
    service, changes = replicas.service, blocking_changes(replicas)
    if not changes:
        return None
    is_replaced = service.retirement.HasField("data_changes")
    if not is_replaced and (_previous_serves(replicas) or not _keeps_failing(replicas)):
        return None
    return STAYS_DOWN(
        service.spec.name,
        state_text="stays down" if _is_mostly_down(replicas) else "is not rolled back",
        changes=describe_changes(changes),
        command=replicas.rollback_command,
    )


def keeps_running(replicas: Replicas) -> Finding | None:
    """Return the finding for a failed version that is left running, since no other one can."""
    service = replicas.service
    tasks = [x for x in replicas.tasks if _may_be_starting(x) and is_current_version(service, x)]
    is_awaited = tasks and awaits_health(service)
    if is_awaited and (changes := assess(service, replicas.all_tasks, replicas.nodes).obstacle):
        reason = f"it may have changed its data: {describe_changes(changes)}"
    elif any(map(unhealthy_since_ms, tasks)) and service.proven_version in {
        0,
        service.spec_version,
    }:
        reason = "there is no previous version"
    else:
        return None
    return KEEPS_RUNNING(service.spec.name, reason=reason)


def _may_be_starting(task: Task) -> bool:
    """A database that imports does not listen, and looks like a worker whose check is ignored."""
    is_silent = is_serving(task) and task.status.failing_checks and not task.status.listening.found
    return may_become_healthy(task) or bool(is_silent and writes_data(task))


def aftermath(replicas: Replicas) -> Finding | None:
    """Return what becomes of a failed version if the previous one does not return."""
    return keeps_running(replicas) or stays_down(replicas)


def pause_message(replicas: Replicas) -> str:
    """Return the rollout's message. If a paused update leaves the service down, also say why."""
    message, finding = replicas.service.rollout.message, aftermath(replicas)
    return f"{message}; {finding.message} [{finding.code}]" if finding else message
