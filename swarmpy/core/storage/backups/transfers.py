"""The transfer streams of backups, which only the leader opens.

leader ── BACKUP ──> node    one BackupJob; the node answers with BackupProgress frames
leader ── CAPTURE ──> node   one CaptureJob, and then CaptureProgress frames in both directions
leader ── OPEN ──> node      one RepositoryAccess; the node ends the stream if that opens
"""

from typing import Final

from swarmpy.pb.backups_pb2 import BackupPolicy

BACKUP: Final = "volume.backup"
CAPTURE: Final = "volume.capture"
OPEN: Final = "repository.open"

COPY_ID: Final = "backup-source"
"""The id of the staging copy or btrfs snapshot that a BACKUP uploads. It is always the same,
because restic skips unchanged files only at the same path."""
DEFAULT_PAUSE_LIMIT_S: Final = 10.0


def pause_limit_s(policy: BackupPolicy) -> float:
    return policy.pause_limit_s or DEFAULT_PAUSE_LIMIT_S
