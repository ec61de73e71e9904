"""Keeps a follower from truncating entries that already match the leader's.

pysyncobj truncates the log after the append's previous entry, even if the truncated entries equal
the new ones. A duplicate or delayed append could then remove entries that this follower has
acknowledged. Each append is therefore reduced to its new entries before pysyncobj sees it:

    log        1 2 3 4 5 6
    append       2 3 4          matches, adds nothing  -> "after 6, nothing"; verified to 4
    append             5 6 7 8  overlaps               -> "after 6: 7 8";     verified to 8
    append           4 5' 6'    5 differs              -> "after 4: 5' 6'";   verified to 6'
"""

from dataclasses import dataclass

from swarmpy.raft.storage.commands import Entry
from swarmpy.raft.storage.log import RaftLog


@dataclass(frozen=True, slots=True)
class Append:
    """Entries that follow `prev_index`. They are checked on receipt to be consecutive."""

    prev_index: int
    prev_term: int
    entries: list[Entry]
    commit_index: int

    @property
    def last_index(self) -> int:
        return self.prev_index + len(self.entries)


def without_truncation(log: RaftLog, append: Append) -> tuple[Append, int]:
    """Return the append reduced to its new entries, and the index up to which the logs match.

    The commit index is capped at that index, because an append proves nothing about later entries.
    If `prev_index` does not match, the entries are left as they are and the append will be
    rejected.
    """
    append = _above_base(log, append)
    verified = append.last_index
    commit_index = min(append.commit_index, verified)
    if log.term_at(append.prev_index) != append.prev_term:
        return Append(append.prev_index, append.prev_term, append.entries, commit_index), verified
    known = _count_matching(log, append.entries)
    if known == len(append.entries):
        return Append(log.last_index, log.last_term, [], commit_index), verified
    if known:
        _, index, term = append.entries[known - 1]
        return Append(index, term, append.entries[known:], commit_index), verified
    return Append(append.prev_index, append.prev_term, append.entries, commit_index), verified


def next_index_hint(log: RaftLog, append: Append, commit_index: int) -> int:
    """Return the index from which the leader should retry after a rejected append.

    Skips the whole conflicting term, but never goes back to committed entries.
    """
    if append.prev_index > log.last_index:
        return log.last_index + 1
    index = append.prev_index
    term = log.term_at(index)
    while index > commit_index + 1 and log.term_at(index - 1) == term:
        index -= 1
    return max(index, commit_index + 1)


def _above_base(log: RaftLog, append: Append) -> Append:
    """Drop entries covered by the snapshot. They are committed, so they match."""
    base = log.first_index
    if append.prev_index >= base:
        return append
    rest = [entry for entry in append.entries if entry[1] > base]
    return Append(base, log.entries[0][2], rest, append.commit_index)


def _count_matching(log: RaftLog, entries: list[Entry]) -> int:
    """Return the number of leading entries that are already in the log."""
    for position, (_, index, term) in enumerate(entries):
        if log.term_at(index) != term:
            return position
    return len(entries)
