"""Decides which volumes form a stack's set, and when they are saved alone."""

from collections import defaultdict
from collections.abc import Collection
from typing import Final

from swarmpy.core.model.volumes import backup_obstacle, is_per_node
from swarmpy.core.storage.backups.schedule import due_at_ms
from swarmpy.core.storage.backups.transfers import pause_limit_s
from swarmpy.errors import TimedOut
from swarmpy.pb.objects_pb2 import Stack, Volume

RETRY_BELOW_SHARE: Final = 0.8
"""After a pause has reached its limit, the predicted pause must fall below this share of it."""


class PauseTooLong(TimedOut):
    """The volumes of a set cannot be copied within one pause."""


def pause_too_long(message: str) -> PauseTooLong:
    return PauseTooLong(message, remedy="raise the stack's x-swarmpy.backup.pause_limit")


def outside_reason(stack: Stack, volume: Volume) -> str:
    """Return why a stack's setting does not cover one of its volumes, or ""."""
    policy = volume.spec.backup
    if obstacle := backup_obstacle(volume):
        return obstacle
    if is_per_node(volume) and volume.node_ids:
        return "it is not stored on a single node"
    if policy.HasField("command"):
        return "its backup is the output of a command"
    if policy == stack.backup.policy:
        return ""
    if volume.spec.HasField("backup"):
        return "it has its own backup setting"
    return "it is not backed up"


def awaits_set(stack: Stack, member: Volume, now_ms: int) -> bool:
    """Return whether a member leaves its scheduled backup to the stack's next set."""
    status = stack.backup_status
    due_ms = due_at_ms(stack.backup.policy, status)
    if due_ms is None:
        return False
    if member.backup.attempted_at_ms >= due_ms:
        return False  # a slow upload of another member must not delay its further backups
    if due_ms <= now_ms:
        return True
    # New data does not wait for a set that may be a day away.
    return bool(member.backup.snapshot_id) and not status.error


def predicted_failure(stack: Stack, members: Collection[Volume]) -> PauseTooLong | None:
    """Return the error if the last pause has reached the limit, and the next one would too.

    The members have been saved separately since then, so each has a pause of its own.
    """
    limit_s = pause_limit_s(stack.backup.policy)
    if stack.backup_status.paused_s < limit_s:
        return None
    by_node = defaultdict[str, float](float)
    for member in members:
        by_node[member.node_ids[0]] += limit_s if member.backup.error else member.backup.paused_s
    if max(by_node.values()) < RETRY_BELOW_SHARE * limit_s:
        return None
    return pause_too_long(f"earlier pauses predict that the limit of {limit_s:g} s is too short")
