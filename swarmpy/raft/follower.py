"""The follower side of replication: accepts entries and acknowledges them once durable."""

from collections.abc import Callable
from dataclasses import dataclass

import structlog

from swarmpy.pb.raft_pb2 import (
    RaftAppendReply,
    RaftFrame,
    RaftSnapshotChunk,
    RaftSnapshotReply,
)
from swarmpy.raft.append import Append, next_index_hint, without_truncation
from swarmpy.raft.pysyncobj_adapter import Core
from swarmpy.raft.replication import Send
from swarmpy.raft.snapshot_transfer import IncomingSnapshot
from swarmpy.raft.storage.log import RaftLog
from swarmpy.raft.storage.snapshot_file import Snapshot

log = structlog.get_logger()


@dataclass(slots=True)
class _PendingAck:
    """An acknowledgement that is waiting for a disk sync."""

    leader: str
    term: int
    match_index: int
    acked_index: int
    """The index acknowledged so far. It advances as more entries become durable."""


class Follower:
    """Handles frames from the leader. The caller ensures that they are of the current term."""

    def __init__(
        self,
        core: Core,
        log: RaftLog,
        send: Send,
        incoming: IncomingSnapshot,
        on_snapshot: Callable[[str, Snapshot], None],
    ) -> None:
        self._core = core
        self._log = log
        self._send = send
        self._incoming = incoming
        self._on_snapshot = on_snapshot
        self._pending_ack: _PendingAck | None = None

    def append(self, leader: str, received: Append) -> None:
        """Add entries to the log; they are acknowledged when they are durable."""
        append, verified = without_truncation(self._log, received)
        prev = (append.prev_index, append.prev_term)
        term = self._core.term
        if not self._core.append(leader, term, prev, append.entries, append.commit_index):
            self._reject(leader, received)
        elif received.entries:
            durable_index = self._log.durable_index
            acked_index = 0 if verified <= durable_index else durable_index
            self._pending_ack = _PendingAck(leader, term, verified, acked_index)
            self.acknowledge()
        else:
            self.confirm(leader, min(verified, self._log.durable_index))

    def acknowledge(self) -> None:
        """Acknowledge the entries that have become durable."""
        pending = self._pending_ack
        if pending is None:
            return
        if pending.term != self._core.term:
            self._pending_ack = None
            return
        match_index = min(pending.match_index, self._log.durable_index)
        if match_index > pending.acked_index:
            pending.acked_index = match_index
            self.confirm(pending.leader, match_index)
        if match_index == pending.match_index:
            self._pending_ack = None

    def confirm(self, leader: str, match_index: int) -> None:
        """Report that the log is durable and matches the leader's up to `match_index`."""
        self._reply(leader, RaftAppendReply(success=True, match_index=match_index))

    def reject_stale_leader(self, leader: str) -> None:
        """Reject a leader of an older term, which makes it step down."""
        self._reply(leader, RaftAppendReply(success=False))

    def chunk(self, leader: str, chunk: RaftSnapshotChunk) -> None:
        """Accept a snapshot chunk and request the next one."""
        self._core.receive_heartbeat(leader, self._core.term)
        index = chunk.header.index
        if index <= self._core.applied_index:
            self.confirm(leader, min(index, self._log.durable_index))
            return
        next_offset = self._incoming.add_chunk(chunk)
        reply = RaftSnapshotReply(index=index, next_offset=next_offset)
        frame = RaftFrame(term=self._core.term, snapshot_reply=reply)
        self._send(leader, frame.SerializeToString())
        if next_offset == chunk.header.state_bytes:
            snapshot = self._incoming.finish()
            if snapshot is None:
                log.error("raft_snapshot_damaged", leader=leader, index=index)
            else:
                self._on_snapshot(leader, snapshot)

    def _reject(self, leader: str, append: Append) -> None:
        next_index = next_index_hint(self._log, append, self._core.commit_index)
        reply = RaftAppendReply(
            success=False, rejected_prev_index=append.prev_index, next_index=next_index
        )
        self._reply(leader, reply)

    def _reply(self, leader: str, reply: RaftAppendReply) -> None:
        frame = RaftFrame(term=self._core.term, append_reply=reply)
        self._send(leader, frame.SerializeToString())
