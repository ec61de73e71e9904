"""Linearizable reads (read index): the leader first confirms its leadership with a majority.

All reads that are pending in one step share one round of probes.
Source: Ongaro 2014, section 6.4.
"""

import asyncio
from collections import deque
from dataclasses import dataclass

from swarmpy.errors import NotLeader
from swarmpy.pb.raft_pb2 import RaftFrame, RaftReadProbe, RaftReadReply
from swarmpy.raft.commit import quorum_index
from swarmpy.raft.pysyncobj_adapter import Core
from swarmpy.raft.replication import Send
from swarmpy.raft.storage.commands import Members


@dataclass(slots=True)
class _Barrier:
    round: int
    """The probe round that must be confirmed. It starts after the read arrived."""
    index: int
    """The read index: the commit index that must be applied first."""
    done: asyncio.Future[None]


class ReadIndex:
    """The pending read barriers. Only a leader has any."""

    def __init__(self, node_id: str, core: Core, send: Send) -> None:
        self._node_id = node_id
        self._core = core
        self._send = send
        self._round = 0
        self._waiting: deque[_Barrier] = deque()
        self._confirmed_rounds: dict[str, int] = {}
        """The last round that each member confirmed."""

    def barrier(self) -> asyncio.Future[None]:
        """Return a future that resolves once reading is safe, or fails with NotLeader.

        The leader must have applied the no-op entry of its term. Until then, its commit index may
        be behind what earlier leaders acknowledged.
        """
        done: asyncio.Future[None] = asyncio.get_running_loop().create_future()
        self._waiting.append(_Barrier(self._round + 1, self._core.commit_index, done))
        return done

    def send_probes(self, members: Members) -> None:
        """Start a probe round if a barrier is waiting for a new one."""
        if not self._waiting or self._waiting[-1].round <= self._round:
            return
        self._begin_round(members)

    def _begin_round(self, members: Members) -> None:
        self._round += 1
        self._confirmed_rounds[self._node_id] = self._round
        frame = RaftFrame(term=self._core.term, read_probe=RaftReadProbe(round=self._round))
        data = frame.SerializeToString()
        for peer in members:
            if peer != self._node_id:
                self._send(peer, data)

    def repeat_probes(self, members: Members) -> None:
        """Probe again for unconfirmed barriers, in case a probe was lost.

        Replies to earlier rounds still count, because a round trip can take longer than a heartbeat
        interval.
        """
        if self._waiting and self._waiting[0].round <= self._round:
            self._begin_round(members)

    def handle_reply(self, peer: str, reply: RaftReadReply) -> None:
        self._confirmed_rounds[peer] = max(reply.round, self._confirmed_rounds.get(peer, 0))

    def release(self, members: Members) -> None:
        """Resolve every barrier that a majority has confirmed."""
        if not self._waiting:
            return
        confirmed = quorum_index(members, self._confirmed_rounds)
        while self._waiting:
            barrier = self._waiting[0]
            if barrier.round > confirmed or barrier.index > self._core.applied_index:
                return
            self._waiting.popleft()
            if not barrier.done.done():
                barrier.done.set_result(None)

    def fail_all(self, error: NotLeader) -> None:
        """Fail all pending reads and discard the confirmations after losing leadership."""
        self._confirmed_rounds.clear()
        while self._waiting:
            done = self._waiting.popleft().done
            if not done.done():
                done.set_exception(error)
