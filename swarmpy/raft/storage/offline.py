"""Reads, repairs or creates a manager's log and snapshots while the manager is stopped."""

import asyncio
from dataclasses import dataclass
from pathlib import Path

from swarmpy.interfaces import AppendFile, Clock, Disk, StateMachine
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.commands import TRANSACTION, Members
from swarmpy.raft.storage.encryption import Encryption
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.recovery import force_new_cluster, recover
from swarmpy.raft.storage.segments import Segments
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshots import SnapshotStore


@dataclass(frozen=True, slots=True)
class OfflineStorage:
    """One Raft directory. Every call reads the files again."""

    disk: Disk
    directory: Path
    clock: Clock
    encryption: Encryption

    def read_into(self, machine: StateMachine) -> tuple[int, Members]:
        """Apply everything on disk, including uncommitted entries, without modifying any file.

        Returns the last term and the members.

        Raises:
            StorageCorrupt: the data on disk is corrupt.
        """
        log, snapshot = self._open(_ReadOnlyDisk(self.disk))
        snapshot_index = 1
        if snapshot is not None:
            machine.restore(snapshot.state)
            snapshot_index = snapshot.index
        for command, index, _ in log.entries:
            if index > snapshot_index and command[0] == TRANSACTION:
                machine.apply(index, command[1:])
        term, members = log.term, log.members
        log.close()
        return term, members

    def force_new_cluster(self, node_id: str, address: str, entry: bytes) -> None:
        """See `recovery.force_new_cluster`. Raises StorageCorrupt or OSError."""
        log, _ = self._open(self.disk)
        try:
            force_new_cluster(log, node_id, address, entry)
        finally:
            log.close()

    async def init_from_snapshot(self, snapshot: Snapshot) -> None:
        """Initialize the directory with a snapshot, after which the log starts. Raises OSError."""
        store = self._snapshots(self.disk)
        self.disk.make_dir(store.directory)
        await store.save(snapshot, log_number=0)

    def _open(self, disk: Disk) -> tuple[RaftLog, Snapshot | None]:
        settings = RaftSettings()
        directory = self.directory / "log"
        log = RaftLog(Segments(disk, directory, settings.segment_bytes, self.encryption))
        return log, recover(log, self._snapshots(disk), settings.snapshot_keep)

    def _snapshots(self, disk: Disk) -> SnapshotStore:
        chunk_bytes = RaftSettings().snapshot_chunk_bytes
        directory = self.directory / "snapshots"
        return SnapshotStore(disk, directory, self.clock, chunk_bytes, self.encryption)


class _ReadOnlyDisk:
    """A disk that ignores writes, because recovery would otherwise truncate a torn tail."""

    def __init__(self, disk: Disk) -> None:
        self._disk = disk

    def make_dir(self, path: Path) -> None:
        pass

    def list_dir(self, path: Path) -> list[str]:
        return self._disk.list_dir(path)

    def read(self, path: Path) -> bytes:
        return self._disk.read(path)

    def append_to(self, path: Path, ahead_bytes: int = 0) -> AppendFile:
        del path, ahead_bytes
        return _NullFile()

    def replace(self, path: Path, data: bytes) -> None:
        pass

    def truncate(self, path: Path, size: int) -> None:
        pass

    def remove(self, path: Path) -> None:
        pass


class _NullFile:
    def append(self, data: bytes) -> None:
        pass

    def sync(self) -> asyncio.Future[None]:
        raise AssertionError("a read-only disk does not support background syncs")

    def sync_now(self) -> None:
        pass

    def trim(self) -> None:
        pass

    def close(self) -> None:
        pass
