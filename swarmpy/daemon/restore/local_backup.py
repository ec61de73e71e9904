"""Keeps `state-backup`, the only manager's second copy of the swarm's state.

The file is a Raft snapshot under the keys of the log, so autolock protects it too. A swarm with
several managers has none: restoring it would create a second swarm beside the first.
"""

import asyncio
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Final

import structlog

from swarmpy.concurrency.task_group import uninterrupted
from swarmpy.core.model.events import format_utc_time
from swarmpy.daemon.settings import command_for, local_backup_file
from swarmpy.errors import StorageCorrupt
from swarmpy.interfaces import Clock, Consensus, Disk
from swarmpy.raft.storage import errors
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.snapshot_file import (
    Snapshot,
    SnapshotFileWriter,
    StoredSnapshot,
    read_snapshot,
)
from swarmpy.store.store import Store
from swarmpy.store.watch import Commit

log = structlog.get_logger()

MIN_INTERVAL_S: Final = 2.0
MAX_INTERVAL_S: Final = 300.0
BYTES_PER_S: Final = 100_000
"""Ordinary changes rewrite the file at no more than this average rate."""
URGENT_FRACTION: Final = 0.02
"""The part of the interval for which a change that `is_urgent` may wait."""
ACCESS_TABLES: Final = frozenset(
    {
        "clusters",
        "accounts",
        "roles",
        "role_bindings",
        "join_tokens",
        "registry_credentials",
        "network_policies",
    }
)
_URGENT_FIELDS: Final = {
    "nodes": ("spec", "manager"),
    "volumes": ("node_ids", "identity", "removing"),
    "secrets": (),
    "stack_variables": ("values",),
}


def is_urgent(commit: Commit) -> bool:
    """Return whether losing a commit could undo a revocation, or lose track of data."""
    if commit.resync or not ACCESS_TABLES.isdisjoint(commit.by_table):
        return True
    return any(
        old is None
        or new is None
        or any(getattr(old, name) != getattr(new, name) for name in _URGENT_FIELDS[table])
        for table, _, old, new in commit.of(_URGENT_FIELDS)
    )


@dataclass(frozen=True, slots=True)
class LocalBackup:
    disk: Disk
    state_dir: Path
    encryption: Encryption

    @property
    def path(self) -> Path:
        return local_backup_file(self.state_dir)

    def read(self, copy: Path | None = None) -> StoredSnapshot | None:
        """Return the backup, or a copy of it; None if that is missing, damaged or foreign."""
        with suppress(OSError, StorageCorrupt):
            return read_snapshot(self.disk.read(copy or self.path), self.path, self.encryption)
        return None

    def write(self, snapshot: Snapshot) -> int:
        """Replace the file atomically, and return its size. Raises OSError."""
        writer = SnapshotFileWriter(replace(self.encryption), self.path.name, log_number=0)
        data = b"".join([writer.head, *map(writer.chunk, snapshot.state), writer.end(snapshot)])
        self.disk.replace(self.path, data)
        return len(data)

    def require_in_log(self, last_index: int) -> None:
        """Raise StorageCorrupt if the log ends before an entry that the backup has."""
        if (backup := self.read()) is not None and last_index < backup.header.index:
            raise errors.ends_early(self.state_dir / "raft", last_index, backup.header.index)

    def remedy(self) -> str:
        """Return how to continue from this backup, or "" if it is not usable."""
        if self.read() is None:
            return ""
        command = command_for(self.state_dir, "restore", str(self.path))
        return (
            f"return to the swarm's state of {written_at(self.path)}, keeping all data: {command}"
        )


def written_at(path: Path) -> str:
    return format_utc_time(int(path.stat().st_mtime * 1000))


class BackupWriter:
    """Rewrites the backup after changes, and once more when the manager stops."""

    def __init__(self, backup: LocalBackup, store: Store, raft: Consensus, clock: Clock) -> None:
        self._backup = backup
        self._store = store
        self._raft = raft
        self._clock = clock
        self.error: OSError | None = None
        """Why the backup is out of date."""
        self._index = 0
        self._interval_s = MIN_INTERVAL_S

    async def run(self) -> None:
        async for leadership in self._raft.watch_leadership():
            if leadership.is_self or len(self._raft.members()) > 1:
                break  # until then, the store has only a part of the log
        try:
            with self._store.watching() as watch:
                while True:
                    if self._index == self._store.index:
                        await watch.ready()
                    watch.take()
                    await self._update()
                    await self._clock.sleep(self._interval_s * URGENT_FRACTION)
                    with suppress(TimeoutError):
                        async with asyncio.timeout(self._interval_s):
                            while not is_urgent(await anext(watch)):
                                pass
        finally:
            await self._update()

    async def _update(self) -> None:
        store, backup, index = self._store, self._backup, self._store.index
        try:
            if self._raft.members().keys() != {self._raft.node_id}:
                backup.disk.remove(backup.path)
            elif index != self._index and len(store.view.clusters):
                snapshot = Snapshot(index, self._raft.leadership.term, {}, store.as_bytes())
                writing = asyncio.get_running_loop().run_in_executor(None, backup.write, snapshot)
                size_bytes = await uninterrupted(writing)
                self._interval_s = min(MIN_INTERVAL_S + size_bytes / BYTES_PER_S, MAX_INTERVAL_S)
        except OSError as error:
            if self.error is None:
                log.warning("state_backup_not_written", path=str(backup.path), error=str(error))
            self.error = error
        else:
            self._index, self.error = index, None
