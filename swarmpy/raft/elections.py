"""Pre-vote and leader stickiness, which keep members from disrupting a healthy leader.

pysyncobj only counts votes. A member that has lost contact with the leader first runs a pre-vote
and increments its term only if a majority would vote for it. A manager that returns from a
partition or a long pause therefore cannot depose the leader. Members in contact with a leader
ignore candidates (stickiness), except during a leadership transfer.

A broken link to the leader shortens the election timeout, because its process has most likely
exited. If it has not, the members that are still connected to it reject the pre-vote. Source:
Ongaro 2014, sections 4.2.3 and 9.6.

Heartbeats wait behind a large entry, so the leader announces a pause first. Until the pause ends or
the next heartbeat arrives, a follower with an intact link considers the leader alive.

A member whose disk is full declines a leadership transfer and lets the others campaign first. It
campaigns only if they elect no leader, since it may be the only member with a complete log.
"""

import random
from collections.abc import Callable

from swarmpy.pb.raft_pb2 import (
    RaftFrame,
    RaftPreVoteReply,
    RaftPreVoteRequest,
    RaftVoteReply,
    RaftVoteRequest,
)
from swarmpy.raft.commit import quorum_size
from swarmpy.raft.pysyncobj_adapter import Core, Role
from swarmpy.raft.replication import Send
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.storage.full_disk import FullDisk
from swarmpy.raft.storage.log import RaftLog

NEVER = float("inf")
IMMEDIATELY = float("-inf")
"""Election deadline that makes the core campaign in the current step."""
FULL_DISK_TIMEOUTS = 4
"""Election timeouts that a member with a full disk skips before it campaigns."""


class Elections:
    """One member's election logic. `core` is assigned once, after both are constructed."""

    core: Core

    def __init__(  # noqa: PLR0913, PLR0917 - dependencies are injected
        self,
        node_id: str,
        log: RaftLog,
        full_disk: FullDisk,
        send: Send,
        rng: random.Random,
        settings: RaftSettings,
        now: Callable[[], float],
    ) -> None:
        self._node_id = node_id
        self._log = log
        self._full_disk = full_disk
        self._send = send
        self._rng = rng
        self._settings = settings
        self._now = now
        self._leader_contact_at = IMMEDIATELY
        self._pause_ends_at = IMMEDIATELY
        self._broken: set[str] = set()
        """Peers whose links are down."""
        self._suspected: str | None = None
        """The leader whose broken link has already shortened the election timeout."""
        self._round = 0
        self._granted: set[str] | None = None
        """The members that granted a pre-vote, or None if no pre-vote is in progress."""
        self._voters: set[str] = set()
        self._is_transfer = False
        self._skipped = 0
        """Election timeouts skipped because of a full disk since the last leader contact."""
        self._polled: set[str] = set()
        """Followers that replied to the latest poll."""
        self._poll_round = 0

    def timeout_s(self) -> float:
        """Return a randomized election timeout."""
        return self._rng.uniform(self._settings.election_min_s, self._settings.election_max_s)

    def has_live_leader(self) -> bool:
        """Return whether this member is the leader or is in recent contact with one."""
        if self.core.role is Role.LEADER:
            return True
        is_recent = self._now() - self._leader_contact_at < self._settings.election_min_s
        leader = self.core.leader_id
        is_linked = leader is not None and leader not in self._broken
        return (is_recent and is_linked) or self.is_leader_paused

    @property
    def is_leader_paused(self) -> bool:
        """Whether the leader is within a pause that it announced, and its link is intact."""
        leader = self.core.leader_id
        is_linked = leader is not None and leader not in self._broken
        return is_linked and self._now() < self._pause_ends_at

    def expect_pause(self, pause_s: float) -> None:
        """Record how late the leader's next heartbeat may be."""
        self._pause_ends_at = self._now() + pause_s

    def link_changed(self, peer: str, *, up: bool) -> None:
        """Record that a link went up or down. `tick` acts on it."""
        if up:
            self._broken.discard(peer)
        else:
            self._broken.add(peer)

    def record_leader_contact(self) -> None:
        """Record a frame from the leader of the current term."""
        self._leader_contact_at = self._now()
        self._skipped = 0
        self._granted = None
        self._is_transfer = False

    def reset_timer(self) -> None:
        """Restart the election timer with a full timeout."""
        self.core.set_election_deadline(self._now() + self.timeout_s())

    def tick(self) -> None:
        """Start a pre-vote if the election timeout has elapsed."""
        if self.core.role is Role.LEADER:
            return
        if not self._may_lead:
            self.core.set_election_deadline(NEVER)
            return
        if self.core.election_deadline == NEVER:
            self.reset_timer()
        self._suspect_disconnected_leader()
        if not IMMEDIATELY < self.core.election_deadline < self._now():
            return
        if self.is_leader_paused:
            self.reset_timer()
        elif self._defers_to_others():
            self._skipped += 1
            self.reset_timer()
            self.core.forget_leader()
        else:
            self._start_pre_vote()

    def _defers_to_others(self) -> bool:
        if self._full_disk.blocks_log:
            return True
        is_alone = len(self._log.members) == 1
        return self._full_disk.is_full and not is_alone and self._skipped < FULL_DISK_TIMEOUTS

    def _suspect_disconnected_leader(self) -> None:
        """Shorten the election timeout, once each time the link to the leader breaks."""
        leader = self.core.leader_id
        if leader not in self._broken:
            self._suspected = None
        elif self._suspected != leader:
            self._suspected = leader
            settings = self._settings
            soon = self._rng.uniform(settings.lost_link_min_s, settings.lost_link_max_s)
            self.core.set_election_deadline(min(self.core.election_deadline, self._now() + soon))

    @property
    def _may_lead(self) -> bool:
        """Whether this member is a voter, or its removal is not committed yet.

        It may be the only member whose log has the removal. Source: Ongaro 2014, section 4.2.2.
        """
        if self._node_id in self._log.members:
            return True
        return self._node_id in self._log.members_at(self.core.commit_index)

    # --- as a candidate

    def _start_pre_vote(self) -> None:
        self.reset_timer()
        self.core.forget_leader()
        self._is_transfer = False
        self._round += 1
        self._granted = {self._node_id} & self._log.members.keys()
        request = RaftPreVoteRequest(
            round=self._round, last_index=self._log.last_index, last_term=self._log.last_term
        )
        frame = RaftFrame(term=self.core.term + 1, pre_vote_request=request).SerializeToString()
        for peer in self._log.members:
            if peer != self._node_id:
                self._send(peer, frame)
        self._campaign_with_quorum()

    def poll_followers(self) -> set[str]:
        """Poll for followers with disk space. The returned set grows as they reply.

        The poll is a pre-vote request for the leader's own term. Every version rejects it and
        changes no state, but a follower whose disk is full does not reply at all.
        """
        self._round += 1
        self._granted, self._polled, self._poll_round = None, set(), self._round
        request = RaftPreVoteRequest(round=self._round)
        frame = RaftFrame(term=self.core.term, pre_vote_request=request).SerializeToString()
        for peer in self._log.members:
            if peer != self._node_id:
                self._send(peer, frame)
        return self._polled

    def pre_vote_reply(self, peer: str, reply: RaftPreVoteReply) -> None:
        if reply.round == self._poll_round and peer in self._log.members:
            self._polled.add(peer)
        if self._granted is None or reply.round != self._round or not reply.granted:
            return
        if peer in self._log.members:
            self._granted.add(peer)
            self._campaign_with_quorum()

    def _campaign_with_quorum(self) -> None:
        assert self._granted is not None
        if len(self._granted) >= quorum_size(self._log.members):
            self._granted = None
            self.core.set_election_deadline(IMMEDIATELY)

    def timeout_now(self, peer: str) -> None:
        """Campaign immediately, because the leader is transferring leadership to this member."""
        is_from_leader = peer == self.core.leader_id and self._node_id in self._log.members
        if is_from_leader and self._full_disk.has_room():
            self._is_transfer = True
            self.core.set_election_deadline(IMMEDIATELY)

    def request_vote(self, peer: str) -> None:
        """Send a vote request for the core, after the new term and its own vote are durable.

        The core always counts its own vote. `vote_reply` compensates if this member is not a voter.
        """
        self._voters = set()
        request = RaftVoteRequest(
            last_index=self._log.last_index,
            last_term=self._log.last_term,
            transfer=self._is_transfer,
        )
        frame = RaftFrame(term=self.core.term, vote_request=request)
        self._send(peer, frame.SerializeToString())

    def vote_reply(self, peer: str, term: int) -> None:
        if peer not in self._log.members or peer in self._voters or term != self.core.term:
            return
        self._voters.add(peer)
        if self._node_id in self._log.members:
            self.core.count_vote(peer, term)
        elif len(self._voters) == quorum_size(self._log.members):
            for voter in sorted(self._voters):
                self.core.count_vote(voter, term)

    # --- as a voter

    def pre_vote_request(self, peer: str, term: int, request: RaftPreVoteRequest) -> None:
        """Reply whether this member would vote for the peer. Changes no state."""
        is_poll = peer == self.core.leader_id and term == self.core.term
        if is_poll and not self._full_disk.has_room():
            return
        last = (self._log.last_term, self._log.last_index)
        granted = (
            not self.has_live_leader()
            and not self._full_disk.blocks_log
            and term > self.core.term
            and (request.last_term, request.last_index) >= last
        )
        reply = RaftPreVoteReply(round=request.round, granted=granted)
        frame = RaftFrame(term=self.core.term, pre_vote_reply=reply)
        self._send(peer, frame.SerializeToString())

    def vote_request(self, peer: str, term: int, request: RaftVoteRequest) -> None:
        if self.has_live_leader() and not request.transfer:
            return
        if term > self.core.term:
            self.core.adopt_term(term)
        self.core.consider_vote(peer, term, (request.last_index, request.last_term))

    def grant_vote(self, peer: str) -> None:
        """Send a vote that the core has granted and that is already durable."""
        frame = RaftFrame(term=self.core.term, vote_reply=RaftVoteReply())
        self._send(peer, frame.SerializeToString())
