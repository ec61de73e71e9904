"""Computes the commit index: the highest entry that is durable on a majority of members."""

from collections.abc import Collection, Mapping

from swarmpy.raft.storage.log import RaftLog


def quorum_index(members: Collection[str], durable: Mapping[str, int]) -> int:
    """Return the highest entry that more than half of the members hold durably.

    >>> quorum_index("abc", {"a": 9, "b": 7})
    7
    """
    indexes = sorted([durable.get(member, 0) for member in members])
    return indexes[(len(indexes) - 1) // 2] if indexes else 0


def quorum_size(members: Collection[str]) -> int:
    return len(members) // 2 + 1


def commit_up_to(
    log: RaftLog, term: int, durable: Mapping[str, int], wanted: int, committed: int
) -> int:
    """Return the highest index, up to `wanted`, that the leader of `term` may commit.

    A leader commits only through an entry of its own term, because an older entry can be stored on
    a majority and still be overwritten. Source: Ongaro, Ousterhout 2014, section 5.4.2.
    """
    index = min(wanted, quorum_index(log.members, durable))
    if index > committed and log.term_at(index) == term:
        return index
    return committed
