"""Applies Raft's term rules to each received frame and routes it to its handler.

- A leader's frame from an older term is rejected with the current term. A newer term is adopted.
- A reply from a newer term makes this member step down. A reply from an older term is ignored.
- A vote or pre-vote request changes no state before its handler has evaluated it.
"""

from collections.abc import Callable

from swarmpy.pb.raft_pb2 import RaftFrame, RaftReadReply
from swarmpy.raft.elections import Elections
from swarmpy.raft.follower import Follower
from swarmpy.raft.pysyncobj_adapter import Core, Role
from swarmpy.raft.reads import ReadIndex
from swarmpy.raft.replication import Replication, Send
from swarmpy.raft.transport.frames import ParsedFrame

FROM_LEADER = frozenset({"append", "snapshot_chunk", "read_probe"})
REPLIES = frozenset(
    {"append_reply", "snapshot_reply", "read_reply", "vote_reply", "pre_vote_reply"}
)


class FrameRouter:
    """Routes frames. An OSError from the log propagates, and the pending reply is not sent."""

    def __init__(
        self,
        core: Core,
        elections: Elections,
        follower: Follower,
        replication: Replication,
        reads: ReadIndex,
        send: Send,
    ) -> None:
        self._core = core
        self._elections = elections
        self._follower = follower
        self._replication = replication
        self._reads = reads
        self._send = send
        self._handlers: dict[str, Callable[[str, RaftFrame], None]] = {
            "append_reply": self._append_reply,
            "vote_request": lambda peer, frame: elections.vote_request(
                peer, frame.term, frame.vote_request
            ),
            "vote_reply": lambda peer, frame: elections.vote_reply(peer, frame.term),
            "pre_vote_request": lambda peer, frame: elections.pre_vote_request(
                peer, frame.term, frame.pre_vote_request
            ),
            "pre_vote_reply": lambda peer, frame: elections.pre_vote_reply(
                peer, frame.pre_vote_reply
            ),
            "read_probe": self._read_probe,
            "read_reply": self._read_reply,
            "snapshot_chunk": lambda peer, frame: follower.chunk(peer, frame.snapshot_chunk),
            "snapshot_reply": self._snapshot_reply,
            "timeout_now": self._timeout_now,
            "ping": lambda _peer, _frame: None,
        }

    def receive(self, peer: str, parsed: ParsedFrame) -> None:
        frame, kind = parsed.frame, parsed.kind
        if kind in FROM_LEADER and not self._accept_leader(peer, frame.term):
            return
        if kind in REPLIES and not self._is_current(kind, frame.term):
            return
        if parsed.append is not None:
            if not parsed.append.entries:
                self._elections.expect_pause(frame.pause_ms / 1000)
            self._follower.append(peer, parsed.append)
        else:
            self._handlers[kind](peer, frame)

    def _accept_leader(self, peer: str, term: int) -> bool:
        if term < self._core.term:
            self._follower.reject_stale_leader(peer)
            return False
        if term > self._core.term:
            self._core.adopt_term(term)
        assert self._core.role is not Role.LEADER, f"{peer} is also leader in term {term}"
        self._elections.record_leader_contact()
        return True

    def _is_current(self, kind: str, term: int) -> bool:
        if term > self._core.term:
            self._core.adopt_term(term)
            return False
        return term == self._core.term or kind == "pre_vote_reply"

    def _append_reply(self, peer: str, frame: RaftFrame) -> None:
        if self._replication.handle_append_reply(peer, frame.append_reply):
            self._core.record_response(peer)

    def _snapshot_reply(self, peer: str, frame: RaftFrame) -> None:
        self._replication.handle_snapshot_reply(peer, frame.snapshot_reply, frame.term)
        self._core.record_response(peer)

    def _read_probe(self, peer: str, frame: RaftFrame) -> None:
        self._core.receive_heartbeat(peer, frame.term)
        reply = RaftReadReply(round=frame.read_probe.round)
        self._send(peer, RaftFrame(term=frame.term, read_reply=reply).SerializeToString())

    def _read_reply(self, peer: str, frame: RaftFrame) -> None:
        if self._core.role is Role.LEADER:
            self._reads.handle_reply(peer, frame.read_reply)

    def _timeout_now(self, peer: str, frame: RaftFrame) -> None:
        if frame.term == self._core.term:
            self._elections.timeout_now(peer)
