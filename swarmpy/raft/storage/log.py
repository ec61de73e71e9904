"""The Raft log: entries in memory, backed by the write-ahead log on disk."""

import asyncio

from swarmpy.errors import StorageCorrupt
from swarmpy.pb.raft_pb2 import RaftBallot, RaftBase, RaftRecord
from swarmpy.raft.storage import errors
from swarmpy.raft.storage.commands import (
    MEMBERSHIP,
    NO_OP_COMMAND,
    Entry,
    Members,
    as_entries,
    members_in,
)
from swarmpy.raft.storage.log_end import LogEnd
from swarmpy.raft.storage.segments import Segments

FIRST_ENTRY: Entry = (NO_OP_COMMAND, 1, 0)
"""The implicit first entry of every log. It is never written to disk."""


class RaftLog:
    """Holds the entries first_index..last_index, and always at least one.

    `durable_index` is the highest entry that would survive a crash, and nothing above it may be
    acknowledged. `members` is the latest membership, committed or not, set by the entry
    `members_index`.
    """

    def __init__(self, segments: Segments) -> None:
        self.entries: list[Entry] = [FIRST_ENTRY]
        self.term = 0
        self.voted_for: str | None = None
        self.log_id = 0
        """A random id that is assigned when the log is created and never changes."""
        self.durable_index = 1
        self.needs_sync = False
        """Whether anything was written since the last sync started."""
        self.added_bytes = 0
        """Total size of all commands that were appended or recovered."""
        self._segments = segments
        self._written_index = 1
        self._syncing_index = 1
        self._snapshot_base: tuple[int, Members] = (1, {})
        self._configurations: list[tuple[int, Members]] = []
        self._update_cached()

    # --- recovery

    def recover(self, min_segment: int = 0) -> None:
        """Replay the log from disk. `min_segment` is a segment number that must have existed.

        Raises:
            StorageCorrupt: as in `Segments.recover`, or that segment is missing.
        """
        for record in self._segments.recover():
            self._replay(record)
        if self._segments.newest_number < min_segment:
            raise errors.missing_newest(self._segments.directory, min_segment)
        self.term = max(self.term, self.last_term)
        if not self.log_id:  # a new log, or one from a version without log ids
            self.log_id = self._segments.new_log_id()
        if not self._segments.newest_number:
            self._segments.start_segment(self._hard_state())
        self.durable_index = self._written_index = self.last_index

    def _replay(self, record: RaftRecord) -> None:
        match record.WhichOneof("record"):
            case "run":
                run = record.run
                self._replay_entries(as_entries(run.commands[:], run.first_index, run.term))
            case "entry":
                entry = record.entry
                self._replay_entries([(entry.command, entry.index, entry.term)])
            case "ballot":
                self.term = record.ballot.term
                self.voted_for = record.ballot.voted_for or None
                self.log_id = record.ballot.log_id
            case "cut_from":
                if self.first_index < record.cut_from <= self.last_index:
                    self._truncate(record.cut_from)
                elif record.cut_from <= self.first_index:
                    self._restart(FIRST_ENTRY)
            case "base":
                self._restart((NO_OP_COMMAND, record.base.index, record.base.term))
            case None:
                raise StorageCorrupt(
                    "the Raft log contains a record type that this version does not support",
                    remedy="run the version of SwarmPy that wrote it, or a newer one",
                    fields={"format": "unknown"},
                )

    def _replay_entries(self, entries: list[Entry]) -> None:
        index = entries[0][1]
        if self.entries == [FIRST_ENTRY] and index > 2:
            self.entries = []
        elif index != self.last_index + 1:
            raise errors.out_of_order(self._segments.directory, index, self.last_index)
        self._add(entries)

    # --- queries

    @property
    def file_number(self) -> int:
        """The number of the newest segment file."""
        return self._segments.newest_number

    @property
    def durable_end(self) -> LogEnd:
        return self._segments.durable_end

    @property
    def last_term(self) -> int:
        return self.entries[-1][2]

    def members_at(self, index: int) -> Members:
        """Return the membership that was in effect at an entry."""
        current = self._snapshot_base[1]
        for at, members in self._configurations:
            if at <= index:
                current = members
        return current

    def term_at(self, index: int) -> int | None:
        """Return an entry's term, or None if the entry is not in the log."""
        position = index - self.first_index
        return self.entries[position][2] if 0 <= position < len(self.entries) else None

    def slice(self, start: int, max_bytes: int) -> list[Entry]:
        """Return entries from `start` on: at least one, then up to `max_bytes` of commands."""
        assert self.first_index <= start <= self.last_index
        taken: list[Entry] = []
        size = 0
        for position in range(start - self.first_index, len(self.entries)):
            entry = self.entries[position]
            size += len(entry[0])
            if taken and size > max_bytes:
                break
            taken.append(entry)
        return taken

    def start_of_tail(self, index: int, max_bytes: int) -> int:
        """Return the lowest index from which the entries before `index` fit into `max_bytes`."""
        while index > self.first_index:
            max_bytes -= len(self.entries[index - 1 - self.first_index][0])
            if max_bytes < 0:
                break
            index -= 1
        return index

    # --- changes: applied in memory immediately and queued for the disk

    def append(self, command: bytes, index: int, term: int) -> None:
        self.extend([(command, index, term)])

    def extend(self, entries: list[Entry]) -> None:
        """Append consecutive entries."""
        assert entries[0][1] == self.last_index + 1, (entries[0][1], self.last_index)
        self._add(entries)
        self._segments.put(*entries)

    def truncate_from(self, index: int) -> None:
        """Remove this entry and all later ones."""
        assert self.first_index < index <= self.last_index
        self._truncate(index)
        self._segments.put(RaftRecord(cut_from=index))

    def restart_at(self, index: int, term: int, members: Members) -> None:
        """Discard the log and restart it after a durable snapshot at `index`."""
        self._snapshot_base = (index, members)
        self._restart((NO_OP_COMMAND, index, term))
        self.durable_index = self._written_index = self._syncing_index = index
        self._segments.put(RaftRecord(base=RaftBase(index=index, term=term)))

    def set_hard_state(self, term: int, voted_for: str | None) -> None:
        """Write the term and vote, and sync before returning. Raises OSError."""
        self.term, self.voted_for = term, voted_for
        self._segments.put(RaftRecord(ballot=self._hard_state()))
        self.sync_now()

    def discard_unwritten_from(self, index: int) -> None:
        """Remove the newest entries, which must not have been written yet."""
        assert self._written_index < index <= self.last_index
        self._segments.discard_last(self.last_index - index + 1)
        self._truncate(index)

    def set_snapshot_base(self, snapshot_index: int, members: Members) -> None:
        """Use a durable snapshot's membership instead of the membership entries that it covers."""
        self._snapshot_base = (snapshot_index, members)
        self._configurations = [c for c in self._configurations if c[0] > snapshot_index]
        self._update_cached()

    def compact(self, index: int) -> None:
        """Drop entries below `index` from memory. A snapshot must cover them."""
        assert self.first_index <= index <= self._snapshot_base[0]
        del self.entries[: index - self.first_index]
        self._update_cached()

    # --- disk

    @property
    def has_unwritten(self) -> bool:
        """Whether records are queued for `write_out`."""
        return self._segments.has_queued

    def write_out(self) -> bool:
        """Write the queued records. Returns False if there were none. Raises OSError."""
        if not self._segments.has_queued:
            return False
        self._segments.write_out(self._hard_state())
        self._written_index = self.last_index
        self.needs_sync = True
        return True

    def sync_now(self) -> None:
        """Write and sync everything, blocking the event loop. Raises OSError."""
        self.write_out()
        self._segments.sync_now()
        self.needs_sync = False
        self.durable_index = self.last_index

    def begin_sync(self) -> asyncio.Future[None]:
        """Start a sync, one at a time. Call `synced` when the future resolves."""
        self._syncing_index = self._written_index
        self.needs_sync = False
        return self._segments.begin_sync()

    def synced(self) -> None:
        """Record that the last sync has completed."""
        self._segments.synced()
        self.durable_index = max(self.durable_index, self._syncing_index)

    def rotate_and_prune(self) -> None:
        """Start a new segment if due and remove obsolete ones. No sync may be in progress."""
        if self._segments.is_full:
            self._segments.start_segment(self._hard_state())
        self._segments.remove_below(self.first_index)

    def close(self) -> None:
        self._segments.close()

    # --- internals

    def _hard_state(self) -> RaftBallot:
        return RaftBallot(term=self.term, voted_for=self.voted_for or "", log_id=self.log_id)

    def _update_cached(self) -> None:
        """Cache values that are read many times per change."""
        self.first_index: int = self.entries[0][1]
        self.last_index: int = self.entries[-1][1]
        newest = self._configurations[-1] if self._configurations else self._snapshot_base
        self.members_index: int = newest[0]
        self.members: Members = newest[1]

    def _add(self, entries: list[Entry]) -> None:
        self.entries += entries
        for command, index, _ in entries:
            self.added_bytes += len(command)
            if command[0] == MEMBERSHIP:
                members = members_in(command)
                assert members is not None
                self._configurations.append((index, members))
        self._update_cached()

    def _truncate(self, index: int) -> None:
        del self.entries[index - self.first_index :]
        self._configurations = [c for c in self._configurations if c[0] < index]
        self.durable_index = min(self.durable_index, index - 1)
        self._written_index = min(self._written_index, index - 1)
        self._syncing_index = min(self._syncing_index, index - 1)
        self._update_cached()

    def _restart(self, base: Entry) -> None:
        self.entries = [base]
        self._configurations = []
        self._update_cached()
