"""The leader side of replication: per-follower progress, pipelined appends and snapshots."""

from __future__ import annotations

import math
from collections import deque
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, field

import structlog

from swarmpy.pb.raft_pb2 import RaftAppendReply, RaftFrame, RaftSnapshotReply, RaftTimeoutNow
from swarmpy.raft.append import Append
from swarmpy.raft.commit import quorum_size
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.snapshots import SnapshotStore
from swarmpy.raft.transfer import Outgoing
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
    waiting: deque[int] = field(default_factory=deque)
    """The last index of each unacknowledged append, oldest first."""
    snapshot: Outgoing | None = None
    lost_entries: bool = False
    told_commit: int = 0
    sent_at: float = -math.inf
    """When entries were last sent, in monotonic seconds."""
    stalled_since: float | None = None
    """Since when the follower has been replying without storing the entries sent to it."""
    stall_reported: bool = False
    place: tuple[int, float] = (0, 0.0)
    """Sort key: lower for the follower that has more entries, or that got them earlier."""

    def has_room(self, window_frames: int) -> bool:
        return len(self.waiting) < (1 if self.probing else window_frames)

    def sent(self, last_index: int, now: float) -> None:
        """Record that entries up to `last_index` are in flight."""
        self.waiting.append(last_index)
        self.next_index, self.sent_at = last_index + 1, now

    def matched(self, index: int, now: float) -> None:
        """Record that all entries up to `index` are durable on the follower."""
        if index > self.match_index:
            self.match_index, self.place = index, (-index, now)
            self.stalled_since, self.stall_reported = None, False
        self.next_index = max(self.next_index, self.match_index + 1)
        self.probing = False
        while self.waiting and self.waiting[0] <= self.match_index:
            self.waiting.popleft()

    def rejected(self, reply: RaftAppendReply) -> bool:
        """Back up to the index that the follower requests. Returns False for a stale rejection.

        Never goes below `match_index`: a follower that lost acknowledged entries must not resume.
        """
        if reply.rejected_prev_index <= self.match_index:
            return False
        if self.probing and reply.rejected_prev_index >= self.next_index:
            return False
        asked = min(reply.next_index, reply.rejected_prev_index)
        self.next_index = max(asked, self.match_index + 1)
        self.start_probing()
        return True

    def start_probing(self) -> None:
        """Discard the in-flight appends and probe again, for example after a lost connection."""
        self.probing = True
        self.stalled_since = None
        self.waiting.clear()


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
        self._made_for: tuple[int, ...] = ()
        self._made: tuple[bytes, int] = (b"", 0)
        """The last encoded append and its last index, reused for followers at the same position."""

    @property
    def progress(self) -> Mapping[str, Progress]:
        return self._progress

    def durable(self) -> dict[str, int]:
        """Return the highest durable index of each follower."""
        return {peer: progress.match_index for peer, progress in self._progress.items()}

    def has_told(self, commit_index: int) -> bool:
        """Return whether all connected followers have been sent at least this commit index."""
        return all(progress.told_commit >= commit_index for _, progress in self._in_reach())

    def most_advanced(self, voters: Iterable[str]) -> str | None:
        """Return the voting follower with the highest match index."""
        held = {
            peer: self._progress[peer].match_index
            for peer in sorted(voters)
            if peer in self._progress
        }
        return max(held, key=lambda peer: held[peer], default=None)

    def hand_over(self, peer: str, term: int) -> None:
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
        lately = self._now() - self._settings.linger_s
        needed = quorum_size(voters) - 1
        for peer, progress in sorted(self._in_reach(), key=lambda one: one[1].place):
            if needed <= 0 and progress.sent_at > lately:
                continue
            needed -= peer in voters
            while progress.next_index <= last_index and progress.snapshot is None:
                if not progress.has_room(self._settings.window_frames):
                    break
                if not self._send_entries(peer, progress, term, commit_index):
                    break

    def heartbeat(self, term: int, commit_index: int) -> None:
        """Send every follower a heartbeat with the commit index, and a snapshot if needed."""
        for peer, progress in self._in_reach():
            if progress.snapshot is not None:
                self._push_snapshot(peer, progress, progress.snapshot, term)
            elif progress.next_index <= self._log.first_index:
                self._start_snapshot(peer, progress, term)
            self._send_sign_of_life(peer, progress, term, commit_index)

    def tell_commit(self, term: int, commit_index: int) -> None:
        """Send the commit index in an empty append, when there are no entries to carry it."""
        for peer, progress in self._in_reach():
            self._send_sign_of_life(peer, progress, term, commit_index)

    def _in_reach(self) -> list[tuple[str, Progress]]:
        return [(peer, p) for peer, p in self._progress.items() if peer in self._linked]

    def _send_entries(self, peer: str, progress: Progress, term: int, commit_index: int) -> bool:
        """Send one frame of entries. Returns False if that is not possible now."""
        prev_index = progress.next_index - 1
        prev_term = self._log.term_at(prev_index)
        if prev_term is None:
            return False
        made_for = (prev_index, prev_term, self._log.last_index, term, commit_index)
        if self._made_for != made_for:
            entries = self._log.slice(progress.next_index, self._settings.append_bytes)
            append = Append(prev_index, prev_term, entries, commit_index)
            self._made_for, self._made = made_for, (encode_append(term, append), entries[-1][1])
        frame, last_index = self._made
        if not self._send(peer, frame):
            return False
        progress.sent(last_index, self._now())
        progress.told_commit = commit_index
        return True

    def _send_sign_of_life(
        self, peer: str, progress: Progress, term: int, commit_index: int
    ) -> None:
        """Send an append without entries. A rejection reveals the follower's position."""
        prev_index = max(progress.next_index - 1, self._log.first_index)
        prev_term = self._log.term_at(prev_index)
        assert prev_term is not None, (prev_index, self._log.last_index)
        progress.told_commit = commit_index
        self._send(peer, encode_append(term, Append(prev_index, prev_term, [], commit_index)))

    # --- replies

    def answered(self, peer: str, reply: RaftAppendReply) -> bool:
        """Handle an append reply. Returns False if the peer is not a follower."""
        progress = self._progress.get(peer)
        if progress is None:
            return False
        if reply.success:
            progress.matched(reply.match_index, self._now())
            if progress.waiting:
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

    def chunk_answered(self, peer: str, reply: RaftSnapshotReply, term: int) -> None:
        """Send the snapshot chunk that a follower requests."""
        progress = self._progress.get(peer)
        if progress is None or progress.snapshot is None:
            return
        outgoing = progress.snapshot
        if reply.index == outgoing.index and outgoing.asked_for(reply.next_offset):
            self._send_chunk(peer, outgoing, term)

    def _start_snapshot(self, peer: str, progress: Progress, term: int) -> None:
        stored = self._snapshots.read()
        if stored is None:
            return
        size = stored.header.state_bytes
        log.info("raft_snapshot_sent", peer=peer, index=stored.header.index, bytes=size)
        progress.snapshot = Outgoing(stored, self._settings.snapshot_chunk_bytes)
        self._send_chunk(peer, progress.snapshot, term)

    def _resume(self, progress: Progress, outgoing: Outgoing) -> None:
        """Resume a snapshot transfer after a link change, unless a newer snapshot exists."""
        if outgoing.index == self._snapshots.index:
            outgoing.link_broke()
        else:
            progress.snapshot = None

    def _push_snapshot(self, peer: str, progress: Progress, outgoing: Outgoing, term: int) -> None:
        """Resend an unacknowledged chunk, or start over if the snapshot was never installed."""
        waited_s = self._now() - outgoing.sent_at
        if not outgoing.is_over and waited_s > self._settings.election_min_s:
            self._send_chunk(peer, outgoing, term)
        elif waited_s > self._settings.catch_up_s:
            progress.snapshot = None

    def _send_chunk(self, peer: str, outgoing: Outgoing, term: int) -> None:
        outgoing.sent_at = self._now()
        if not outgoing.is_over:
            frame = RaftFrame(term=term, snapshot_chunk=outgoing.chunk())
            self._send(peer, frame.SerializeToString())
