"""The problems of scheduled backups, and of restores that have not finished."""

import math
import shlex
from collections.abc import Collection, Iterator
from typing import Final

from swarmpy.core.model.clock_steps import is_in_future
from swarmpy.core.model.events import format_utc_time
from swarmpy.core.orchestrator.cron import parse
from swarmpy.core.status.problem import Problem
from swarmpy.core.storage.backups.schedule import busy_reason
from swarmpy.core.storage.backups.transfers import pause_limit_s
from swarmpy.core.storage.backups.unreadable import describe_unreadable, repair_remedy
from swarmpy.errors import AlreadyExists, wire_name
from swarmpy.pb.backups_pb2 import BackupPolicy, BackupStatus, Repository
from swarmpy.pb.monitoring_pb2 import SEVERITY_CRITICAL, SEVERITY_WARNING
from swarmpy.pb.objects_pb2 import Stack, Volume

MIN_GRACE_MS: Final = 600_000
MAX_GRACE_MS: Final = 6 * 3_600_000
"""A backup may take one period of its schedule, within these limits, before it is overdue."""
LONG_PAUSE_FRACTION: Final = 0.5
"""Of the pause limit. Pauses vary by a factor of two with the load."""


def volume_backup_problems(volume: Volume, now_ms: int, *, is_mounted: bool) -> Iterator[Problem]:
    """Yield the problems of a volume's backups. One that has no data yet is not overdue."""
    restore = volume.restore
    if restore.error:
        cause = f"its tasks wait for its data from {restore.repository}: {restore.error}"
        yield Problem(SEVERITY_CRITICAL, "RestoreFailed", cause, _restore_remedy(volume))
    if volume.spec.HasField("backup") and volume.node_ids and not volume.HasField("restore"):
        command = f"swarmpy volume backup {volume.spec.name} --repository NAME"
        yield from backup_problems(volume.spec.backup, volume.backup, command, now_ms)
        if is_mounted:  # otherwise the next backup pauses nothing
            yield from _pause_problems(volume.spec.backup, volume.backup)
        yield from _shrinkage_problems(volume)


def _restore_remedy(volume: Volume) -> str:
    """The data that a recovery finds on a node may be newer than the backup, so it comes first."""
    restore = volume.restore
    if not restore.is_automatic or restore.error_class != wire_name(AlreadyExists):
        return restore.remedy
    name, node = shlex.quote(volume.spec.name), shlex.quote(restore.hostname)
    return (
        f"to keep the data on {node}: swarmpy volume reattach {name} {node}; to use the backup of "
        f"{format_utc_time(restore.snapshot_at_ms)} instead, move that data away on {node}"
    )


def _shrinkage_problems(volume: Volume) -> Iterator[Problem]:
    name, larger = volume.spec.name, volume.backup.before_shrinkage
    if not larger.snapshot_id or larger.is_confirmed:
        return
    cause = (
        f"its backup command has printed {volume.backup.data_bytes:,} bytes, and "
        f"{larger.data_bytes:,} at {format_utc_time(larger.snapshot_at_ms)}; that snapshot, "
        f"{larger.snapshot_id[:8]}, is kept"
    )
    remedy = (
        f"check the output: swarmpy volume restore {name} --output FILE; if it is complete, "
        f"confirm that: swarmpy volume backup {name}"
    )
    yield Problem(SEVERITY_WARNING, "BackupShrunk", cause, remedy)


def _pause_problems(policy: BackupPolicy, status: BackupStatus) -> Iterator[Problem]:
    if status.error or policy.HasField("command"):
        return
    limit_s = pause_limit_s(policy)
    if status.paused_s < limit_s * LONG_PAUSE_FRACTION:
        return
    cause = (
        f"its last backup paused its containers for {status.paused_s:.1f} s, "
        f"and backups fail at {limit_s:g} s"
    )
    suggested_s = math.ceil(2 * status.paused_s / LONG_PAUSE_FRACTION)
    remedy = (
        f"to accept longer pauses, set backup.pause_limit to {suggested_s}s; to shorten those of a "
        "database, keep its data on XFS, which has reflinks"
    )
    yield Problem(SEVERITY_WARNING, "BackupPauseLong", cause, remedy)


def restore_point_problems(stack: Stack, members: Collection[Volume]) -> Iterator[Problem]:
    """Yield a problem if the first retry has failed too, unless a member's state explains it."""
    status = stack.backup_status
    is_explained = any(row.backup.error or busy_reason(row) for row in members)
    if status.failures > 1 and members and not is_explained:
        cause = f"its volumes are backed up separately, and not at one instant: {status.error}"
        retry = f"try it now: swarmpy stack backup {stack.name}"
        yield Problem(SEVERITY_WARNING, "RestorePointFailed", cause, status.remedy or retry)


def state_backup_problems(row: Repository, now_ms: int) -> Iterator[Problem]:
    if row.state_policy.schedule:
        check = f"swarmpy repository check {row.name}"
        status = BackupStatus(scheduled_since_ms=row.updated_at_ms)  # the first attempt may hang
        status.MergeFrom(row.state_backup)
        for problem in backup_problems(row.state_policy, status, "", now_ms):
            cause = f"the swarm's state: {problem.cause}"
            yield problem._replace(cause=cause, remedy=row.state_backup.remedy or check)


def repository_problems(row: Repository) -> Iterator[Problem]:
    if row.check.error:
        remedy = f"{row.check.remedy}; then run swarmpy repository check {row.name}"
        yield Problem(SEVERITY_CRITICAL, "RepositoryCheckFailed", row.check.error, remedy)
    if ids := row.unreadable_snapshot_ids:
        effect = "no snapshot expires, and a restore needs the id of a backup"
        cause = f"{describe_unreadable(ids, row.name)}; {effect}"
        remedy = f"{repair_remedy(ids)}; then run swarmpy repository check {row.name}"
        yield Problem(SEVERITY_WARNING, "SnapshotUnreadable", cause, remedy)
    if row.retention.error:
        cause = f"expired snapshots were not removed: {row.retention.error}"
        remedy = row.retention.remedy or f"swarmpy repository check {row.name}"
        yield Problem(SEVERITY_WARNING, "RetentionFailed", cause, remedy)


def backup_problems(
    policy: BackupPolicy, status: BackupStatus, command: str, now_ms: int
) -> Iterator[Problem]:
    """Yield at most one problem. `command` runs a backup now."""
    is_overdue = 0 < _overdue_at_ms(policy, status, now_ms) <= now_ms
    if not (status.error or is_overdue):
        return
    last = "there is no backup yet"
    if status.snapshot_at_ms:
        last = f"the last backup is from {format_utc_time(status.snapshot_at_ms)}"
    retry = f"run one now: {command}"
    if status.error:
        severity = SEVERITY_CRITICAL if is_overdue else SEVERITY_WARNING
        yield Problem(severity, "BackupFailed", f"{status.error}; {last}", status.remedy or retry)
    else:
        cause = f"its schedule is {policy.schedule}, but {last}"
        yield Problem(SEVERITY_WARNING, "BackupOverdue", cause, retry)


def _overdue_at_ms(policy: BackupPolicy, status: BackupStatus, now_ms: int) -> int:
    """Return when the next backup becomes overdue, or 0 if none is expected."""
    if not status.scheduled_since_ms:
        return 0
    schedule = parse(policy.schedule, policy.time_zone, status.scheduled_since_ms)
    snapshot_ms = 0 if is_in_future(status.snapshot_at_ms, now_ms) else status.snapshot_at_ms
    due_ms = schedule.after(max(snapshot_ms, status.scheduled_since_ms))
    if due_ms is None:
        return 0
    period_ms = (schedule.after(due_ms) or due_ms) - due_ms
    return due_ms + min(max(period_ms, MIN_GRACE_MS), MAX_GRACE_MS)
