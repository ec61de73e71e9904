"""Reads, repairs or creates a manager's log and snapshots while the manager is stopped."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass
from pathlib import Path

from swarmpy.interfaces import AppendFile, Clock, Disk, StateMachine
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.commands import TRANSACTION, Members
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.recovery import go_on_alone, recover
from swarmpy.raft.storage.sealing import Sealing
from swarmpy.raft.storage.segments import Segments
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshots import SnapshotStore


@dataclass(frozen=True, slots=True)
class Offline:
    """One Raft directory. Every call reads the files again."""

    disk: Disk
    directory: Path
    clock: Clock
    sealing: Sealing

    def read_into(self, machine: StateMachine) -> tuple[int, Members]:
        """Apply everything on disk, including uncommitted entries, without modifying any file.

        Returns the last term and the members.

        Raises:
            StorageCorrupt: the data on disk is corrupt.
        """
        log, snapshot = self._open(_ReadOnly(self.disk))
        held_index = 1
        if snapshot is not None:
            machine.restore(snapshot.state)
            held_index = snapshot.index
        for command, index, _ in log.entries:
            if index > held_index and command[0] == TRANSACTION:
                machine.apply(index, command[1:])
        term, members = log.term, log.members
        log.close()
        return term, members

    def go_on_alone(self, node_id: str, address: str, entry: bytes) -> None:
        """See `recovery.force_new_cluster`. Raises StorageCorrupt or OSError."""
        log, _ = self._open(self.disk)
        try:
            go_on_alone(log, node_id, address, entry)
        finally:
            log.close()

    async def begin_with(self, snapshot: Snapshot) -> None:
        """Initialize the directory with a snapshot, after which the log starts. Raises OSError."""
        store = self._snapshots(self.disk)
        self.disk.make_dir(store.directory)
        await store.save(snapshot, log_number=0)

    def _open(self, disk: Disk) -> tuple[RaftLog, Snapshot | None]:
        settings = RaftSettings()
        directory = self.directory / "log"
        log = RaftLog(Segments(disk, directory, settings.segment_bytes, self.sealing))
        return log, recover(log, self._snapshots(disk), settings.snapshot_keep)

    def _snapshots(self, disk: Disk) -> SnapshotStore:
        chunk_bytes = RaftSettings().snapshot_chunk_bytes
        directory = self.directory / "snapshots"
        return SnapshotStore(disk, directory, self.clock, chunk_bytes, self.sealing)


class _ReadOnly:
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
        return _Nowhere()

    def replace(self, path: Path, data: bytes) -> None:
        pass

    def truncate(self, path: Path, size: int) -> None:
        pass

    def remove(self, path: Path) -> None:
        pass


class _Nowhere:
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
