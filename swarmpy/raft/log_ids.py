"""Detects members that lost their disk, using a random id for each Raft log.

Every frame carries its sender's log id. A member whose disk was wiped, or that runs twice, has lost
the votes and entries that it acknowledged. Its frames are ignored until it has been removed and has
rejoined.
"""

from dataclasses import replace

import structlog

from swarmpy.pb.raft_pb2 import RaftFrame
from swarmpy.raft.replication import Send
from swarmpy.raft.storage.commands import Members
from swarmpy.raft.storage.log import RaftLog

log = structlog.get_logger()


class LogIds:
    """Compares the log ids in received frames with those recorded in the membership."""

    def __init__(self, node_id: str, raft_log: RaftLog) -> None:
        self._node_id = node_id
        self._log = raft_log
        self._received: dict[str, int] = {node_id: raft_log.log_id}
        self._refused: dict[str, int] = {}
        self._suffix = RaftFrame(log_id=raft_log.log_id).SerializeToString()

    def with_log_id(self, send: Send) -> Send:
        """Wrap `send` to append this member's log id, which works because protobuf merges
        concatenated messages. Source: protobuf.dev/programming-guides/encoding, "Last One Wins".
        """
        return lambda peer, frame: send(peer, frame + self._suffix)

    def accepts(self, peer: str, frame: RaftFrame) -> bool:
        """Record a frame's log id and return whether it matches the sender's membership."""
        self._received[peer] = frame.log_id
        voter = self._log.members.get(peer)
        if voter is None or voter.log_id in {0, frame.log_id}:
            self._refused.pop(peer, None)
            return True
        if self._refused.get(peer) != frame.log_id:
            self._refused[peer] = frame.log_id
            log.error("raft_peer_log_lost", node=self._node_id, peer=peer)
        return False

    def has_lost_log(self, peer: str) -> bool:
        """Return whether a member uses a different log than the one it joined with."""
        return peer in self._refused

    def of(self, peer: str) -> int:
        """Return the last log id received from a node, or 0."""
        return self._received.get(peer, 0)

    def fill_in(self, members: Members) -> Members:
        """Return the members with missing log ids filled in from received frames."""
        return {
            node_id: voter if voter.log_id else replace(voter, log_id=self.of(node_id))
            for node_id, voter in members.items()
        }
