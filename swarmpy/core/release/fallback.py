"""Tells the user what becomes of a failed version if the previous one does not return."""

from swarmpy.core.findings.catalogue.fallback import KEEPS_RUNNING, STAYS_DOWN
from swarmpy.core.model.pod import follows_kubernetes_rules
from swarmpy.core.model.service import awaits_health, is_current_version
from swarmpy.core.model.task import (
    is_serving,
    may_become_healthy,
    unhealthy_since_ms,
)
from swarmpy.core.status.replicas import Replicas
from swarmpy.core.storage.changed_data import assess, describe_changes, may_still_write
from swarmpy.core.storage.model import writes_exclusive_data
from swarmpy.pb.findings_pb2 import Finding
from swarmpy.pb.objects_pb2 import (
    ROLLOUT_STATE_PAUSED,
    DataChanges,
    Task,
)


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
    return may_become_healthy(task) or bool(is_silent and writes_exclusive_data(task))


def aftermath(replicas: Replicas) -> Finding | None:
    """Return what becomes of a failed version if the previous one does not return."""
    return keeps_running(replicas) or stays_down(replicas)


def pause_message(replicas: Replicas) -> str:
    """Return the rollout's message. If a paused update leaves the service down, also say why."""
    message, finding = replicas.service.rollout.message, aftermath(replicas)
    return f"{message}; {finding.message} [{finding.code}]" if finding else message
