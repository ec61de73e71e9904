"""The transfer streams of backups, which only the leader opens.

leader ── BACKUP ──> node    one BackupJob; the node answers with BackupProgress frames
leader ── OPEN ──> node      one RepositoryAccess; the node ends the stream if that opens
"""

from __future__ import annotations

from typing import Final

BACKUP: Final = "volume.backup"
OPEN: Final = "repository.open"

COPY_ID: Final = "backup-source"
"""The id of the staging copy or btrfs snapshot that a BACKUP uploads. It is always the same,
because restic skips unchanged files only at the same path."""
