"""Accessors for the checker. No other simulation module reads `RaftNode` private state."""

from swarmpy.raft.node import RaftNode
from swarmpy.raft.pysyncobj_adapter import Core, Role
from swarmpy.raft.storage.log import RaftLog


def log_of(node: RaftNode) -> RaftLog:
    return node._log


def core_of(node: RaftNode) -> Core:
    return node._member.core


def leads(node: RaftNode) -> bool:
    return core_of(node).role is Role.LEADER


def snapshot_index(node: RaftNode) -> int:
    """Return the last index in the newest durable snapshot, or 0 if there is none."""
    return node._store.index


def holds_durably(node: RaftNode, index: int, term: int) -> bool:
    """Return whether the entry would survive a power loss now."""
    raft_log = log_of(node)
    in_log = index <= raft_log.durable_index and raft_log.term_at(index) == term
    return in_log or index <= snapshot_index(node)
