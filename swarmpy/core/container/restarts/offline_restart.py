"""Decides which tasks an agent restarts in place while it has no leader, and when.

    session  ──────┤ lost          ├ OFFLINE_AFTER_MS                            ├── back
    container  ──────── exit ······ restart ──── exit ·· back-off ·· restart ────────────
    task       RUNNING ──────────────────────────────────────────────────────────────────

An exit without a session does not end the task, because a terminal state is final. It is recorded
in `TaskStatus.offline_restarts`, and the task is unready. If the session returns before the restart
is due, as it does after a leader change, the task ends and the leader replaces it as usual.

The agent cannot tell lost quorum from a partition behind which the task has been replaced.
`offline_restart_ban` therefore excludes every task for which a second instance could do harm.
"""

from collections.abc import Iterable, Sequence

from swarmpy.core.model.binds import sources_only_on
from swarmpy.core.model.pod import all_containers
from swarmpy.core.model.service import runs_once
from swarmpy.core.model.task import has_listened
from swarmpy.core.model.volumes import (
    bound_path,
    data_kind,
    has_external_storage,
    is_bound,
    mounted_volumes,
)
from swarmpy.core.orchestrator.restart import count_failure, delay_ms, policy_refusal
from swarmpy.core.orchestrator.stop_first import is_at_most_one
from swarmpy.core.scheduler.constraint import HOSTNAME, parse
from swarmpy.core.storage.anonymous import is_awaited
from swarmpy.core.storage.model import data_of, overlaps
from swarmpy.pb.objects_pb2 import (
    VOLUME_BINDING_PER_NODE,
    EarlierRun,
    OfflineRestarts,
    Service,
    Task,
    TaskStatus,
    Volume,
)
from swarmpy.pb.types_pb2 import (
    RESTART_CONDITION_ANY,
    TASK_STATE_COMPLETE,
    TASK_STATE_FAILED,
    TASK_STATE_RUNNING,
    TASK_STATE_STARTING,
)

OFFLINE_AFTER_MS = 15_000
"""How long a session must have been lost. An election and the reconnect take up to about 5 s."""
RECORDED_ATTEMPTS = 1000
"""Limits the size of a status."""


def offline_restart_ban(task: Task, service: Service, volumes: Iterable[Volume]) -> str:
    """Return why an agent without a leader must not restart a task, or "" if it may.

    `volumes` are those that the task mounts. The leader sends the result with the task.
    """
    if runs_once(service):
        return "it runs to completion"
    mounted, is_unique = list(volumes), is_at_most_one(task)
    if not (mounted or is_unique or any(one.mounts for one in all_containers(task.spec))):
        return ""
    if any(map(_may_be_shared, mounted)) or _has_unknown_volume(task):
        return "other nodes may share its volume"
    if not (is_unique or _may_share_host_path(task, mounted)) or not may_fail_over(task, mounted):
        return ""
    if is_unique:
        return "it must not run twice, and may be replaced on another node"
    return "other nodes may share its host path, and it may be replaced on one of them"


def _may_be_shared(volume: Volume) -> bool:
    is_local = data_kind(volume).is_host_path or volume.spec.options.get("type") == "tmpfs"
    return has_external_storage(volume) and not (is_local or bound_path(volume.spec))


def _has_unknown_volume(task: Task) -> bool:
    """A name that no volume declares can be a volume of a driver that was created on the hosts."""
    return any(source not in task.volumes for source in mounted_volumes(task.spec))


def _may_share_host_path(task: Task, volumes: Sequence[Volume]) -> bool:
    """A host path can be a network file system, unless the nodes have reported separate copies."""
    rows = (row.host_path for row in volumes if row.binding == VOLUME_BINDING_PER_NODE)
    separate = [row.path for row in rows if row.path and not row.unverified]
    written = [data.path for data in data_of(task.spec) if data.path and data.is_written]
    written += filter(None, (bound_path(row.spec) for row in volumes if not row.host_path.path))
    return not all(any(overlaps(path, other) for other in separate) for path in written)


def may_fail_over(task: Task, volumes: Iterable[Volume]) -> bool:
    is_global = not task.slot
    is_constrained = any(
        rule.key in {"node.id", HOSTNAME} and rule.operator == "==" and not rule.alternatives
        for rule in map(parse, task.spec.placement.constraints)
    )
    is_tied = any(is_bound(row) and not _may_be_left(row) for row in volumes)
    has_local_data = is_tied or sources_only_on(task.node_id, [task.spec])
    return not (is_global or is_constrained or has_local_data)


def _may_be_left(volume: Volume) -> bool:
    """Return whether a task starts without an anonymous volume if its node is down."""
    return data_kind(volume).is_anonymous and (volume.anonymous.optional or not is_awaited(volume))


def may_restart_offline(task: Task) -> bool:
    """Return whether the leader has allowed it. One that predates offline restarts never does."""
    return task.HasField("offline_restart_ban") and not task.offline_restart_ban


def is_script(task: Task, status: TaskStatus) -> bool:
    """Return whether exit code 0 completes an assigned task, whatever its restart condition."""
    return task.may_be_script and not has_listened(task, status)


def record_exit(
    task: Task, status: TaskStatus, run_id: str, reason: str, *, failed: bool, now_ms: int
) -> OfflineRestarts | None:
    """Return the record of a run's exit; None if the restart policy allows no further restart."""
    policy, before = task.spec.restart, status.offline_restarts
    attempts_ms = [] if status.host_shutdown else [*task.previous.attempts_ms, *before.attempts_ms]
    may_complete = is_script(task, status) or policy.condition != RESTART_CONDITION_ANY
    is_complete = may_complete and not failed
    if is_complete or policy_refusal(policy, attempts_ms, now_ms):
        return None
    started_ms = before.restarted_at_ms or status.started_at_ms or now_ms
    record = OfflineRestarts()
    record.CopyFrom(before)
    record.failures = count_failure(before.failures or task.previous.failures, now_ms - started_ms)
    record.exited_run_id, record.exited_at_ms, record.reason = run_id, now_ms, reason
    record.is_on_trial = False
    record.earlier_run.CopyFrom(EarlierRun(ended_at_ms=now_ms, ports=status.ports))
    return record


def reopened(task: Task, status: TaskStatus) -> TaskStatus | None:
    """Return the status in which a task that has ended, and was not replaced, awaits its restart.

    Such a task has exited before the agent noticed the loss of its leader. If the leader has stored
    the end, that state prevails in the next session, and the container is stopped. Moves and
    restores wait for that, because the node confirms that no container uses the volume.
    """
    has_exited = status.exited and status.state in {TASK_STATE_FAILED, TASK_STATE_COMPLETE}
    if not has_exited or task.desired_state != TASK_STATE_RUNNING:
        return None
    failed = status.state == TASK_STATE_FAILED
    if record_exit(task, status, "", "", failed=failed, now_ms=status.since_ms) is None:
        return None
    new = TaskStatus()
    new.CopyFrom(status)
    new.state = TASK_STATE_RUNNING if status.started_at_ms else TASK_STATE_STARTING
    new.unready, new.exited, new.exit_code, new.error = bool(status.started_at_ms), False, 0, ""
    return new


def restart_due_ms(task: Task, record: OfflineRestarts, offline_since_ms: int | None) -> int:
    """Return when the container whose exit is recorded is restarted."""
    due_ms = record.exited_at_ms + delay_ms(task.spec.restart, record.failures)
    if offline_since_ms is None:
        return due_ms
    return max(due_ms, offline_since_ms + OFFLINE_AFTER_MS)


def record_restart(task: Task, before: OfflineRestarts, now_ms: int) -> OfflineRestarts:
    """Return the record once the exited container has been restarted."""
    kept = min(task.spec.restart.max_attempts, RECORDED_ATTEMPTS)
    return OfflineRestarts(
        count=before.count + 1,
        failures=before.failures,
        attempts_ms=[*before.attempts_ms, before.exited_at_ms][-kept:] if kept else (),
        reason=before.reason,
        restarted_at_ms=now_ms,
        earlier_run=before.earlier_run,
    )
