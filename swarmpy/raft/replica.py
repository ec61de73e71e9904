"""One Raft member as a synchronous state machine. All Raft logic runs inside `step`.

    frames from peers ─┐
    proposals, reads  ─┼─> step: receive, elect, append, commit, apply, send, write ─> wait
    time, durability  ─┘

A step never awaits or starts tasks. `RaftNode` schedules the steps and does the slow work.
"""

import asyncio
import random
from collections import deque
from collections.abc import Callable

import structlog

from swarmpy.errors import NotLeader
from swarmpy.interfaces import Clock, Leadership, PeerNetwork, StateMachine
from swarmpy.raft.commit import commit_up_to
from swarmpy.raft.dispatch import FrameRouter
from swarmpy.raft.elections import Elections
from swarmpy.raft.follower import Follower
from swarmpy.raft.leadership import LeadershipWatch
from swarmpy.raft.log_ids import LogIds
from swarmpy.raft.proposals import Proposals
from swarmpy.raft.pysyncobj_adapter import Core, Role
from swarmpy.raft.reachable import Reachability
from swarmpy.raft.reads import ReadIndex
from swarmpy.raft.replication import Replication
from swarmpy.raft.settings import RaftSettings
from swarmpy.raft.snapshot_transfer import IncomingSnapshot
from swarmpy.raft.storage.commands import TRANSACTION, Entry
from swarmpy.raft.storage.full_disk import FullDisk
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.snapshot_file import Snapshot
from swarmpy.raft.storage.snapshots import SnapshotStore
from swarmpy.raft.transport.frames import parse
from swarmpy.raft.voters import Voters

log = structlog.get_logger()


class Replica:
    """Implements `pysyncobj_adapter.CoreOwner`. The log must already be recovered."""

    def __init__(  # noqa: PLR0913, PLR0917 - dependencies are injected
        self,
        node_id: str,
        raft_log: RaftLog,
        store: SnapshotStore,
        full_disk: FullDisk,
        state_machine: StateMachine,
        network: PeerNetwork,
        rng: random.Random,
        settings: RaftSettings,
        now: float,
        on_snapshot: Callable[[str, Snapshot], None],
        sync: Callable[[], None],
    ) -> None:
        """`sync` is called after a write that must be made durable."""
        self.node_id = node_id
        self.log = raft_log
        self._state_machine = state_machine
        self._settings = settings
        self._now = now
        self._inbox: deque[tuple[str, bytes]] = deque()
        self.full_disk = full_disk
        self.leads_with_full_disk = asyncio.Event()
        self.log_ids = LogIds(node_id, raft_log)
        send = self.log_ids.with_log_id(network.send)
        self.elections = Elections(node_id, raft_log, full_disk, send, rng, settings, self.now)
        self.core = Core(node_id, raft_log, self, settings)
        self.elections.core = self.core
        self.proposals = Proposals(raft_log, full_disk, settings)
        self.reads = ReadIndex(node_id, self.core, send)
        self.replication = Replication(raft_log, store, send, settings, self.now)
        self.voters = Voters(node_id, raft_log, self.core, self.replication, network)
        self.reachable = Reachability(send, settings.election_min_s)
        self.leadership = LeadershipWatch(self.core.term)
        incoming = IncomingSnapshot(settings.snapshot_bytes)
        self._follower = Follower(self.core, raft_log, send, incoming, on_snapshot)
        self._dispatch = FrameRouter(
            self.core,
            self.elections,
            self._follower,
            self.replication,
            self.reads,
            send,
        )
        self._send = send
        self._sync = sync

    # --- inputs

    def start(self, snapshot: Snapshot | None) -> None:
        """Start from the recovered state. A sole member elects itself immediately."""
        if snapshot is not None:
            self._state_machine.restore(snapshot.state)
            self.core.set_applied(snapshot.index)
        self.voters.refresh()
        if list(self.log.members) == [self.node_id]:
            self.core.set_election_deadline(self._now)

    def deliver(self, peer: str, frame: bytes) -> None:
        """Queue a frame for the next step."""
        if len(self._inbox) < self._settings.inbox_frames:
            self._inbox.append((peer, frame))

    def link_changed(self, peer: str, *, up: bool) -> None:
        self.replication.link_changed(peer, up=up)
        self.elections.link_changed(peer, up=up)

    def install(self, leader: str, snapshot: Snapshot) -> None:
        """Install a snapshot from the leader, which is already durable on this member."""
        if self.core.role is Role.LEADER:
            return
        if snapshot.index > self.core.applied_index:
            if self.log.term_at(snapshot.index) == snapshot.term:
                self.log.set_snapshot_base(snapshot.index, snapshot.members)
            else:
                self.log.restart_at(snapshot.index, snapshot.term, snapshot.members)
            self._state_machine.restore(snapshot.state)
            self.core.set_applied(snapshot.index)
            log.info("raft_snapshot_installed", index=snapshot.index, leader=leader)
        self._follower.confirm(leader, min(snapshot.index, self.log.durable_index))

    async def snapshot(self) -> Snapshot:
        """Return a snapshot of the current state. Entries applied later are not included."""
        index = self.core.applied_index
        term = self.log.term_at(index)
        members = self.log.members_at(index)
        assert term is not None
        return Snapshot(index, term, members, await self._state_machine.snapshot())

    def snapshot_saved(self, snapshot: Snapshot) -> None:
        """Compact the log up to a durable snapshot, keeping the last `snapshot_keep` entries."""
        self.log.set_snapshot_base(snapshot.index, snapshot.members)
        keep_from = snapshot.index - self._settings.snapshot_keep
        fitting = self.log.start_of_tail(snapshot.index, self._settings.snapshot_keep_bytes)
        self.log.compact(max(fitting, keep_from))

    # --- the step

    def step(self, now: float) -> None:
        """Process all pending input.

        Raises:
            OSError: the disk has failed.
        """
        self._now = now
        while self._inbox:
            self._receive(*self._inbox.popleft())
        if self.core.role is not Role.LEADER:
            self._write()  # first, because the leader is waiting for this write
            with self.full_disk:
                self.elections.tick()
        self._append_proposals()
        if self.core.commit():
            # Send before applying committed entries, because followers are waiting.
            self.replication.send_new(self.core.term, self.core.commit_index)
            for peer in self.replication.excused():
                self.core.record_response(peer)
        with self.full_disk:
            self.core.tick()
        self.voters.refresh()
        self._run_leader_work()
        self._write()
        self._follower.acknowledge()
        self.publish()
        if self.full_disk.is_full:
            self._watch_full_disk()

    def _watch_full_disk(self) -> None:
        if not self.full_disk.has_room() and self.core.role is Role.LEADER:
            self.leads_with_full_disk.set()

    def _write(self) -> None:
        with self.full_disk:
            self.log.write_out()
        if self.log.needs_sync:
            self._sync()

    def became_durable(self) -> bool:
        """Acknowledge newly durable entries. Return whether a step could now commit more."""
        if self.core.role is Role.LEADER:
            committed = self.core.commit_index
            return self.may_commit(self.log.last_index, committed) > committed
        self._follower.acknowledge()
        return False

    def tick(self, now: float) -> None:
        """Run periodic work. The caller follows it with `step`."""
        self._now = now
        self.reachable.ping_if_due(self.voters.others, self.core.term, now)
        if self.elections.is_leader_paused and self.core.leader_id is not None:
            self.reachable.record_contact(self.core.leader_id, now)

    @property
    def has_timers(self) -> bool:
        """Whether time alone can cause work. It cannot for a sole leader that is up to date."""
        return (
            not self.core.is_established_leader
            or bool(self.voters.others)
            or self.core.applied_index < self.log.last_index
            or self.full_disk.is_full
        )

    @property
    def has_unsent_commit(self) -> bool:
        """Whether some follower has not been sent a commit index that covers the whole log."""
        return not self.replication.has_sent_commit(self.log.last_index)

    def send_commit(self, index: int) -> None:
        """Send the commit index to followers, unless appends have already carried `index`."""
        if not self.replication.has_sent_commit(index):
            self.replication.send_commit(self.core.term, self.core.commit_index)

    def publish(self) -> None:
        """Publish the leadership if it has changed."""
        previous, core = self.leadership.current, self.core
        term, leader, is_leader = core.term, core.leader_id, core.is_established_leader
        if (term, leader, is_leader) != (previous.term, previous.leader_id, previous.is_self):
            self.leadership.publish(Leadership(term, leader, is_leader))
            log.info(
                "raft_leadership", node=self.node_id, term=term, leader=leader, is_self=is_leader
            )

    def stop(self) -> None:
        """Fail all pending proposals and reads. Nothing is sent or written afterwards."""
        self._end_leadership()
        self.leadership.publish(Leadership(self.core.term, None, is_self=False))

    @property
    def leader_address(self) -> str:
        """The leader's address, or "" if it is unknown."""
        leader = self.core.leader_id
        voter = self.log.members.get(leader) if leader else None
        return voter.address if voter else ""

    async def poll_while_leader(
        self, condition: Callable[[], bool], clock: Clock, timeout_s: float
    ) -> bool:
        """Wait for a condition between steps. Return False on timeout or loss of leadership."""
        deadline = clock.monotonic() + timeout_s
        while not condition():
            if self.core.role is not Role.LEADER or clock.monotonic() >= deadline:
                return False
            await clock.sleep(self._settings.tick_s)
        return True

    # --- CoreOwner

    def now(self) -> float:
        return self._now

    def election_timeout_s(self) -> float:
        return self.elections.timeout_s()

    def request_vote(self, peer: str) -> None:
        self.elections.request_vote(peer)

    def grant_vote(self, peer: str) -> None:
        self.elections.grant_vote(peer)

    def heartbeat(self) -> None:
        self.replication.heartbeat(self.core.term, self.core.commit_index)
        self.reads.repeat_probes(self.log.members)

    def may_commit(self, wanted: int, committed: int) -> int:
        if wanted <= committed:
            return committed
        durable = self.replication.durable()
        durable[self.node_id] = self.log.durable_index
        return commit_up_to(self.log, self.core.term, durable, wanted, committed)

    def apply(self, entries: list[Entry]) -> None:
        apply, large_bytes = self._state_machine.apply, self._settings.large_entry_bytes
        for command, index, _ in entries:
            if len(command) > large_bytes:
                self.replication.record_large(len(command))
            if command[0] == TRANSACTION:
                apply(index, command[1:])
        self.proposals.applied(entries[0][1], entries[-1][1])

    def role_changed(self, previous: Role, role: Role) -> None:
        if role is Role.LEADER:
            self.voters.start_leading()
        elif previous is Role.LEADER:
            self._end_leadership()
            self.elections.reset_timer()

    # --- internals

    def _receive(self, peer: str, data: bytes) -> None:
        parsed = parse(data)
        if parsed is None:
            log.warning("raft_frame_dropped", peer=peer, bytes=len(data))
            return
        if not self.log_ids.accepts(peer, parsed.frame):
            return
        self.reachable.record_contact(peer, self._now)
        with self.full_disk:
            self._dispatch.receive(peer, parsed)
        self.voters.refresh()

    def _append_proposals(self) -> None:
        if self.core.role is Role.LEADER and self.proposals.has_more:
            size = self.proposals.next_group_bytes
            self.replication.announce_pause(size, self.core.term, self.core.commit_index)
            with self.full_disk:
                self.proposals.append_group(self.core.term)
            self.voters.refresh()

    def _run_leader_work(self) -> None:
        """Serve pending reads, and step down once this member's removal is committed."""
        if self.core.role is not Role.LEADER:
            return
        self.reads.send_probes(self.log.members)
        self.reads.release(self.log.members)
        is_removed = self.node_id not in self.log.members
        if is_removed and self.core.commit_index >= self.log.members_index:
            successor = self.replication.most_advanced(self.log.members)
            self.send_commit(self.core.commit_index)
            if successor is not None:
                self.replication.send_timeout_now(successor, self.core.term)
            self.core.step_down()

    def _end_leadership(self) -> None:
        self.proposals.fail_all("")
        self.proposals.paused = False
        self.reads.fail_all(NotLeader.ask(""))
        self.voters.stop_leading()
