"""The leader side of replication: per-follower progress, pipelined appends and snapshots."""

import math
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

import structlog

from swarmpy.pb.raft_pb2 import RaftAppendReply, RaftFrame, RaftSnapshotReply, RaftTimeoutNow
from swarmpy.raft.append import Append
from swarmpy.raft.commit import quorum_size
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.snapshot_transfer import OutgoingSnapshot
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.snapshots import SnapshotStore
from swarmpy.raft.transport.frames import encode_append


@dataclass(slots=True)
class Progress:
    """The leader's view of one follower.

    While probing, only one append is in flight until a reply confirms the follower's position.
    After that, a window of appends is pipelined.
    """

    next_index: int
    match_index: int = 0
    probing: bool = True
    in_flight: deque[int] = field(default_factory=deque)
    """The last index of each unacknowledged append, oldest first."""
    snapshot: OutgoingSnapshot | None = None
    lost_entries: bool = False
    sent_commit: int = 0
    sent_at: float = -math.inf
    """When entries were last sent, in monotonic seconds."""
    stalled_since: float | None = None
    """Since when the follower has been replying without storing the entries sent to it."""
    stall_reported: bool = False
    rank: tuple[int, float] = (0, 0.0)
    """Sort key: lower for the follower that has more entries, or that got them earlier."""
    replied_at: float = -math.inf
    large_index: int = 0
    """The newest large entry that was sent."""
    large_due_at: float = -math.inf
    """When it must have been acknowledged, in monotonic seconds."""

    def is_receiving_large(self, now: float) -> bool:
        """Return whether a large entry is in flight, which delays heartbeats and their replies."""
        return self.match_index < self.large_index and now < self.large_due_at

    def can_send(self, window_frames: int) -> bool:
        return len(self.in_flight) < (1 if self.probing else window_frames)

    def sent(self, last_index: int, now: float) -> None:
        """Record that entries up to `last_index` are in flight."""
        self.in_flight.append(last_index)
        self.next_index, self.sent_at = last_index + 1, now

    def matched(self, index: int, now: float) -> None:
        """Record that all entries up to `index` are durable on the follower."""
        if index > self.match_index:
            self.match_index, self.rank = index, (-index, now)
            self.stalled_since, self.stall_reported = None, False
        self.next_index = max(self.next_index, self.match_index + 1)
        self.probing = False
        while self.in_flight and self.in_flight[0] <= self.match_index:
            self.in_flight.popleft()

    def rejected(self, reply: RaftAppendReply) -> bool:
        """Back up to the index that the follower requests. Returns False for a stale rejection.

        Never goes below `match_index`: a follower that lost acknowledged entries must not resume.
        """
        if reply.rejected_prev_index <= self.match_index:
            return False
        if self.probing and reply.rejected_prev_index >= self.next_index:
            return False
        requested = min(reply.next_index, reply.rejected_prev_index)
        self.next_index = max(requested, self.match_index + 1)
        self.start_probing()
        return True

    def start_probing(self) -> None:
        """Discard the in-flight appends and probe again, for example after a lost connection."""
        self.probing = True
        self.stalled_since = None
        self.large_index, self.large_due_at = 0, -math.inf
        self.in_flight.clear()


log = structlog.get_logger()

Send = Callable[[str, bytes], bool]


class Replication:
    """Tracks each follower's progress. Empty unless this member is the leader."""

    def __init__(
        self,
        raft_log: RaftLog,
        snapshots: SnapshotStore,
        send: Send,
        settings: RaftSettings,
        now: Callable[[], float],
    ) -> None:
        self._log = raft_log
        self._snapshots = snapshots
        self._send = send
        self._settings = settings
        self._now = now
        self._progress: dict[str, Progress] = {}
        self._linked: set[str] = set()
        self._busy_pause_s = 0.0
        self._busy_until = -math.inf
        self._cache_key: tuple[int, ...] = ()
        self._cached_append: tuple[bytes, int] = (b"", 0)
        """The last encoded append and its last index, reused for followers at the same position."""

    @property
    def progress(self) -> Mapping[str, Progress]:
        return self._progress

    def durable(self) -> dict[str, int]:
        """Return the highest durable index of each follower."""
        return {peer: progress.match_index for peer, progress in self._progress.items()}

    def has_sent_commit(self, commit_index: int) -> bool:
        """Return whether all connected followers have been sent at least this commit index."""
        return all(progress.sent_commit >= commit_index for _, progress in self._connected())

    def excused(self) -> list[str]:
        """Return the followers whose replies may be late because of a large entry."""
        now = self._now()
        if now >= self._busy_until:
            return []
        return [
            peer
            for peer, progress in self._connected()
            if progress.is_receiving_large(now) or now < progress.replied_at + self._busy_pause_s
        ]

    def record_large(self, size_bytes: int) -> None:
        """Start or prolong the busy period. Followers call this too, in case they become leader."""
        pause_s = min(self._pause_s(size_bytes), self._settings.busy_pause_s)
        self._busy_pause_s = max(pause_s, self._heartbeat_pause_s())
        self._busy_until = self._now() + self._settings.busy_period_s

    def _heartbeat_pause_s(self) -> float:
        return self._busy_pause_s if self._now() < self._busy_until else 0.0

    def most_advanced(self, voters: Iterable[str]) -> str | None:
        """Return the voting follower with the highest match index."""
        match_indexes = {
            peer: self._progress[peer].match_index
            for peer in sorted(voters)
            if peer in self._progress
        }
        return max(match_indexes, key=lambda peer: match_indexes[peer], default=None)

    def send_timeout_now(self, peer: str, term: int) -> None:
        """Send TimeoutNow, which makes an up-to-date follower campaign immediately."""
        self._send(peer, RaftFrame(term=term, timeout_now=RaftTimeoutNow()).SerializeToString())

    def set_followers(self, peers: Iterable[str]) -> None:
        """Set the peers to replicate to, including learners."""
        wanted = set(peers)
        for peer in [p for p in self._progress if p not in wanted]:
            del self._progress[peer]
        for peer in sorted(wanted - self._progress.keys()):
            self._progress[peer] = Progress(next_index=self._log.last_index + 1)

    def link_changed(self, peer: str, *, up: bool) -> None:
        """Record a link change and treat everything in flight on that link as lost."""
        if up:
            self._linked.add(peer)
        else:
            self._linked.discard(peer)
        progress = self._progress.get(peer)
        if progress is not None:
            progress.start_probing()
            progress.next_index = min(progress.next_index, self._log.last_index + 1)
            if progress.snapshot is not None:
                self._resume(progress, progress.snapshot)

    # --- sending

    def send_new(self, term: int, commit_index: int) -> None:
        """Send missing entries to followers, as far as their windows allow.

        Followers that the quorum does not need get at most one batched frame every `linger_s`,
        which reduces load on them and on the leader. The most advanced followers form the quorum.
        Source: Moraru et al. 2013, Egalitarian Paxos, "thrifty".
        """
        last_index, voters = self._log.last_index, self._log.members
        linger_start = self._now() - self._settings.linger_s
        needed = quorum_size(voters) - 1
        for peer, progress in sorted(self._connected(), key=lambda one: one[1].rank):
            if needed <= 0 and progress.sent_at > linger_start:
                continue
            needed -= peer in voters
            while progress.next_index <= last_index and progress.snapshot is None:
                if not progress.can_send(self._settings.window_frames):
                    break
                if not self._send_entries(peer, progress, term, commit_index):
                    break

    def heartbeat(self, term: int, commit_index: int) -> None:
        """Send every follower a heartbeat with the commit index, and a snapshot if needed."""
        for peer, progress in self._connected():
            if progress.snapshot is not None:
                self._push_snapshot(peer, progress, progress.snapshot, term)
            elif progress.next_index <= self._log.first_index:
                self.announce_pause(self._snapshots.size_bytes, term, commit_index)
                self._start_snapshot(peer, progress, term)
            self._send_empty_append(peer, progress, term, commit_index)

    def send_commit(self, term: int, commit_index: int) -> None:
        """Send the commit index in an empty append, when there are no entries to carry it."""
        for peer, progress in self._connected():
            self._send_empty_append(peer, progress, term, commit_index)

    def announce_pause(self, size_bytes: int, term: int, commit_index: int) -> None:
        """Extend the followers' election timeouts before a step that handles this much data."""
        if pause_s := self._pause_s(size_bytes):
            self.record_large(size_bytes)
            for peer, progress in self._connected():
                self._send_empty_append(peer, progress, term, commit_index, pause_s)

    def _pause_s(self, size_bytes: int) -> float:
        is_large = size_bytes > self._settings.large_entry_bytes
        return size_bytes / self._settings.slowest_bytes_per_s if is_large else 0.0

    def _connected(self) -> list[tuple[str, Progress]]:
        return [(peer, p) for peer, p in self._progress.items() if peer in self._linked]

    def _send_entries(self, peer: str, progress: Progress, term: int, commit_index: int) -> bool:
        """Send one frame of entries. Returns False if that is not possible now."""
        prev_index = progress.next_index - 1
        prev_term = self._log.term_at(prev_index)
        if prev_term is None:
            return False
        # An entry that exceeds `append_bytes` is always the first and only one of its frame.
        first_bytes = len(self._log.entries[progress.next_index - self._log.first_index][0])
        pause_s = self._pause_s(first_bytes)
        if pause_s and not self._send_empty_append(peer, progress, term, commit_index, pause_s):
            return False
        cache_key = (prev_index, prev_term, self._log.last_index, term, commit_index)
        if self._cache_key != cache_key:
            self.announce_pause(first_bytes, term, commit_index)
            entries = self._log.slice(progress.next_index, self._settings.append_bytes)
            append = Append(prev_index, prev_term, entries, commit_index)
            self._cache_key, self._cached_append = (
                cache_key,
                (encode_append(term, append), entries[-1][1]),
            )
        frame, last_index = self._cached_append
        if not self._send(peer, frame):
            return False
        progress.sent(last_index, self._now())
        if pause_s:
            self.record_large(first_bytes)
            is_behind_another = progress.is_receiving_large(self._now())
            starts_at = progress.large_due_at if is_behind_another else self._now()
            progress.large_index, progress.large_due_at = last_index, starts_at + pause_s
        progress.sent_commit = commit_index
        return True

    def _send_empty_append(
        self, peer: str, progress: Progress, term: int, commit_index: int, pause_s: float = 0.0
    ) -> bool:
        """Send an append without entries. A rejection reveals the follower's position.

        Returns False if the link's queue is full.
        """
        prev_index = max(progress.next_index - 1, self._log.first_index)
        prev_term = self._log.term_at(prev_index)
        assert prev_term is not None, (prev_index, self._log.last_index)
        progress.sent_commit = commit_index
        append = Append(prev_index, prev_term, [], commit_index)
        return self._send(peer, encode_append(term, append, pause_s or self._heartbeat_pause_s()))

    # --- replies

    def handle_append_reply(self, peer: str, reply: RaftAppendReply) -> bool:
        """Handle an append reply. Returns False if the peer is not a follower."""
        progress = self._progress.get(peer)
        if progress is None:
            return False
        progress.replied_at = self._now()
        if reply.success:
            progress.matched(reply.match_index, self._now())
            if progress.in_flight and not progress.is_receiving_large(self._now()):
                self._report_stall(peer, progress)
        elif not progress.rejected(reply) and reply.next_index <= progress.match_index:
            self._report_loss(peer, progress)
        if progress.snapshot is not None and progress.match_index >= progress.snapshot.index:
            progress.snapshot = None
        return True

    def _report_stall(self, peer: str, progress: Progress) -> None:
        """Warn once about a follower that replies but stores nothing.

        Its own log file may be on the full disk, so this can be the only record.
        """
        if progress.stalled_since is None:
            progress.stalled_since = self._now()
        stalled_s = self._now() - progress.stalled_since
        if stalled_s >= self._settings.stall_warning_s and not progress.stall_reported:
            progress.stall_reported = True
            voter = self._log.members.get(peer)
            log.warning(
                "raft_follower_stalled",
                peer=peer,
                address=voter.address if voter else "",
                reason="it responds but stores no entries: its disk is full or very slow",
            )

    @staticmethod
    def _report_loss(peer: str, progress: Progress) -> None:
        """Log once that a follower lost acknowledged entries. It cannot recover from that."""
        if not progress.lost_entries:
            progress.lost_entries = True
            log.error("raft_peer_lost_entries", peer=peer, had=progress.match_index)

    # --- snapshots

    def handle_snapshot_reply(self, peer: str, reply: RaftSnapshotReply, term: int) -> None:
        """Send the snapshot chunk that a follower requests."""
        progress = self._progress.get(peer)
        if progress is None or progress.snapshot is None:
            return
        outgoing = progress.snapshot
        if reply.index == outgoing.index and outgoing.seek(reply.next_offset):
            self._send_chunk(peer, outgoing, term)

    def _start_snapshot(self, peer: str, progress: Progress, term: int) -> None:
        stored = self._snapshots.read()
        if stored is None:
            return
        size = stored.header.state_bytes
        log.info("raft_snapshot_sent", peer=peer, index=stored.header.index, bytes=size)
        progress.snapshot = OutgoingSnapshot(stored, self._settings.snapshot_chunk_bytes)
        self._send_chunk(peer, progress.snapshot, term)

    def _resume(self, progress: Progress, outgoing: OutgoingSnapshot) -> None:
        """Resume a snapshot transfer after a link change, unless a newer snapshot exists."""
        if outgoing.index == self._snapshots.index:
            outgoing.link_broke()
        else:
            progress.snapshot = None

    def _push_snapshot(
        self, peer: str, progress: Progress, outgoing: OutgoingSnapshot, term: int
    ) -> None:
        """Resend an unacknowledged chunk, or start over if the snapshot was never installed."""
        waited_s = self._now() - outgoing.sent_at
        if not outgoing.is_complete and waited_s > self._settings.election_min_s:
            self._send_chunk(peer, outgoing, term)
        elif waited_s > self._settings.catch_up_s:
            progress.snapshot = None

    def _send_chunk(self, peer: str, outgoing: OutgoingSnapshot, term: int) -> None:
        outgoing.sent_at = self._now()
        if not outgoing.is_complete:
            frame = RaftFrame(term=term, snapshot_chunk=outgoing.chunk())
            self._send(peer, frame.SerializeToString())
