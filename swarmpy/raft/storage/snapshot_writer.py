"""Writes snapshots in the background: the member's own and those received from a leader.

Capturing the state is cheap. It is then serialized, encrypted and written in chunks.
"""

import asyncio
from collections.abc import Callable

import structlog

from swarmpy.interfaces import Clock
from swarmpy.raft.replica import Replica
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.full_disk import is_out_of_space
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshots import SnapshotStore

log = structlog.get_logger()


class SnapshotWriter:
    """Writes one snapshot at a time. A snapshot from the leader has priority."""

    def __init__(
        self,
        member: Replica,
        store: SnapshotStore,
        clock: Clock,
        settings: RaftSettings,
        wake: Callable[[], None],
    ) -> None:
        self._member = member
        self._store = store
        self._clock = clock
        self._settings = settings
        self._wake = wake
        self._work = asyncio.Event()
        self._own_is_due = False
        self._received: tuple[str, Snapshot] | None = None
        self._tried_index = store.index
        """The index of the last attempted local snapshot, whether or not it was written."""
        self._tried_bytes = 0
        """The log's `added_bytes` at that time."""

    def take_if_due(self) -> None:
        """Schedule a snapshot if enough was applied since the last one."""
        applied, added_bytes = self._member.core.applied_index, self._member.log.added_bytes
        entries = applied - max(self._tried_index, self._store.index)
        are_large = added_bytes - self._tried_bytes >= self._settings.snapshot_log_bytes
        enough = 1 if are_large else self._settings.snapshot_entries
        if entries >= enough and not self._own_is_due:
            self._tried_index, self._tried_bytes = applied, added_bytes
            self._own_is_due = True
            self._work.set()

    def received(self, leader: str, snapshot: Snapshot) -> None:
        """Schedule a leader's snapshot to be written and then installed."""
        self._received = (leader, snapshot)
        self._work.set()

    async def run(self) -> None:
        """Run until cancelled. A full disk skips a snapshot; any other OSError propagates."""
        while True:
            await self._work.wait()
            self._work.clear()
            try:
                await self._write_received()
                await self._write_own()
            except OSError as error:
                if not is_out_of_space(error):
                    raise
                log.warning("raft_snapshot_not_written", error=str(error))
                self._own_is_due = False
                if self._received is not None:
                    # The leader would send it again only after catch_up_s.
                    await self._clock.sleep(self._settings.election_max_s)
                    self._work.set()

    async def _write_received(self) -> None:
        if self._received is None:
            return
        leader, snapshot = received = self._received
        if snapshot.index > self._store.index:
            await self._store.save(snapshot, self._member.log.file_number)
        if self._received is received:
            self._received = None
        self._member.install(leader, snapshot)
        self._wake()

    async def _write_own(self) -> None:
        if not self._own_is_due:
            return
        snapshot = await self._member.snapshot()
        if snapshot.index > self._store.index:
            size = await self._store.save(snapshot, self._member.log.file_number)
            self._member.snapshot_saved(snapshot)
            log.info("raft_snapshot_saved", index=snapshot.index, bytes=size)
        self._own_is_due = False
