"""Decides when a volume is backed up, and records the outcomes in its `BackupStatus`."""

from typing import Final

from swarmpy.core.model.clock_steps import is_in_future
from swarmpy.core.model.volumes import is_held, is_moving
from swarmpy.core.orchestrator.cron import parse
from swarmpy.errors import SwarmPyError
from swarmpy.pb.backups_pb2 import BackupPolicy, BackupProgress, BackupStatus
from swarmpy.pb.objects_pb2 import Volume

RETRY_DELAYS_MS: Final = (60_000, 300_000, 1_500_000)
"""The first failures are retried before the next scheduled time. The delays add up to more than
the 30 minutes for which the lock of a killed restic lasts."""
FIRST_BACKUP_MS: Final = 300_000
"""New data does not wait longer for its first backup. A database has initialized by then."""
SHRUNK_SHARE: Final = 0.25
"""A command's output has shrunk if it is less than this share of the previous one."""
SHRUNK_MIN_BYTES: Final = 4096
_TIMES: Final = ("scheduled_since_ms", "attempted_at_ms", "finished_at_ms", "keep_lowered_at_ms")


def busy_reason(volume: Volume, hold_id: str = "") -> str:
    """Return why a backup has to wait, or "". A backup never makes these operations wait.

    `hold_id` identifies an operation that has asked for the backup itself.
    """
    if volume.removing:
        return "it is being removed"
    if hold_id and volume.hold.owner_id == hold_id:
        return ""
    if volume.HasField("restore"):
        return "it is being restored"
    if is_moving(volume):
        return "it is being moved"
    return f"it is held for a {volume.hold.purpose}" if is_held(volume) else ""


def planned_status(
    volume: Volume, obstacle: SwarmPyError | None, now_ms: int, *, is_paused: bool = False
) -> BackupStatus:
    """Return the status that fits the volume's policy. `obstacle` prevents every attempt.

    The schedule counts from when the volume has both the policy and data, and is not paused.
    """
    status = BackupStatus()
    status.CopyFrom(volume.backup)
    is_scheduled = volume.spec.HasField("backup") and bool(volume.node_ids) and not is_paused
    set_schedule(status, volume.spec.backup if is_scheduled else None, obstacle, now_ms)
    return status


def set_schedule(
    status: BackupStatus, policy: BackupPolicy | None, obstacle: SwarmPyError | None, now_ms: int
) -> None:
    """Change a status so that it follows a policy's schedule, or none."""
    correct_times(status, now_ms)
    is_scheduled = policy is not None
    schedule = "" if policy is None else f"{policy.schedule} {policy.time_zone}".strip()
    if status.schedule != schedule:
        status.schedule, status.scheduled_since_ms = schedule, now_ms if is_scheduled else 0
    if is_scheduled and obstacle is not None:
        status.is_blocked, status.error, status.remedy = True, obstacle.message, obstacle.remedy
    elif status.is_blocked or not is_scheduled:
        status.is_blocked, status.error, status.remedy, status.failures = False, "", "", 0


def has_future_time(status: BackupStatus, now_ms: int) -> bool:
    return any(is_in_future(getattr(status, name), now_ms) for name in _TIMES)


def correct_times(status: BackupStatus, now_ms: int) -> None:
    """Let the schedule count from now if it has a time in the future."""
    if has_future_time(status, now_ms):
        for name in _TIMES:
            setattr(status, name, min(getattr(status, name), now_ms))
        status.scheduled_since_ms = status.scheduled_since_ms and now_ms


def due_at_ms(policy: BackupPolicy, status: BackupStatus) -> int | None:
    """Return when the next attempt is due. Any number of missed times cause one attempt."""
    if not status.scheduled_since_ms or status.is_blocked:
        return None
    schedule = parse(policy.schedule, policy.time_zone, status.scheduled_since_ms)
    due_ms = schedule.after(max(status.scheduled_since_ms, status.attempted_at_ms))
    if not (status.snapshot_id or status.attempted_at_ms):
        first_ms = status.scheduled_since_ms + FIRST_BACKUP_MS
        return min(first_ms, due_ms or first_ms)
    if 0 < status.failures <= len(RETRY_DELAYS_MS):
        retry_ms = status.finished_at_ms + RETRY_DELAYS_MS[status.failures - 1]
        return min(retry_ms, due_ms or retry_ms)
    return due_ms


def record_attempt(
    status: BackupStatus, outcome: BackupProgress | SwarmPyError, started_ms: int, now_ms: int
) -> None:
    """Change the status for an attempt that has ended. A failure keeps the last good snapshot."""
    status.attempted_at_ms, status.finished_at_ms, status.is_blocked = started_ms, now_ms, False
    if isinstance(outcome, SwarmPyError):
        status.error, status.remedy = outcome.message, outcome.remedy
        status.failures += 1
        return
    snapshot = outcome.snapshot
    _record_shrinkage(status, outcome)
    status.error, status.remedy, status.failures = "", "", 0
    status.snapshot_at_ms, status.snapshot_id = snapshot.at_ms, snapshot.id
    status.repository = snapshot.repository
    status.data_bytes, status.added_bytes = outcome.data_bytes, outcome.added_bytes
    status.paused_s, status.is_on_same_host = outcome.paused_s, outcome.is_on_same_host


def _record_shrinkage(status: BackupStatus, outcome: BackupProgress) -> None:
    """A dump that fails inside a pipe exits with 0, and shows only in its size."""
    larger = status.before_shrinkage
    full_bytes = larger.data_bytes or status.data_bytes
    has_shrunk = outcome.data_bytes < SHRUNK_SHARE * full_bytes and full_bytes >= SHRUNK_MIN_BYTES
    if not (outcome.snapshot.is_output and has_shrunk):
        status.ClearField("before_shrinkage")
        return
    has_shrunk_again = larger.is_confirmed and outcome.data_bytes < SHRUNK_SHARE * status.data_bytes
    if has_shrunk_again or not larger.snapshot_id:
        larger.snapshot_id, larger.snapshot_at_ms = status.snapshot_id, status.snapshot_at_ms
        larger.data_bytes, larger.is_confirmed = status.data_bytes, False
    elif outcome.snapshot.is_manual:
        larger.is_confirmed = True
