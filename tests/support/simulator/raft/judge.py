"""Checks Raft's safety properties whenever a member sends, applies an entry or restarts.

| property | meaning |
|---|---|
| election safety | at most one leader per term |
| log matching | an entry's index and term determine its content and all earlier entries |
| leader completeness | a new leader has every entry committed in earlier terms |
| state equality | all members have the same state after the same entry |
| commits | a commit index never decreases, and all members commit the same entry at an index |
| durable acks | an entry is durable on a majority when it is acknowledged to a client |
| recovery | entries that a member reported as durable survive its restart |

Source: Ongaro, Ousterhout 2014, figure 3.
"""

import zlib
from collections.abc import Iterable, Mapping

from swarmpy.raft.node import RaftNode
from swarmpy.raft.storage.commands import TRANSACTION
from tests.support.simulator.raft.anatomy import (
    core_of,
    holds_durably,
    leads,
    log_of,
    snapshot_index,
)
from tests.support.simulator.story import Story


class Judge:
    """Tracks the combined history of all members and records violations in the trace."""

    def __init__(self, story: Story) -> None:
        self._story = story
        self._leaders: dict[int, str] = {}
        self._committed: dict[int, tuple[int, int, int]] = {}
        """Index -> (entry term, entry checksum, term in which it was first seen committed)."""
        self._entries: dict[tuple[int, int], tuple[int, int]] = {}
        """(index, term) -> (entry checksum, term of the previous entry)."""
        self._states: dict[int, int] = {}
        """Index -> checksum of the state after it."""
        self._applied: dict[int, bytes] = {}
        self._commit_seen: dict[str, int] = {}
        self._acknowledged: dict[int, bytes] = {}

    @property
    def counts(self) -> dict[str, int]:
        """Return how many events were checked. A seed with none proves nothing."""
        return {
            "leaders": len(self._leaders),
            "committed": len(self._committed),
            "acknowledged": len(self._acknowledged),
        }

    # --- observations

    def spoke(self, name: str, node: RaftNode) -> None:
        """Check a member that is sending a message."""
        commit_index = core_of(node).commit_index
        seen = self._commit_seen.get(name, 0)
        if commit_index < seen:
            self._story.blame(f"commit index of {name} decreased from {seen} to {commit_index}")
        if commit_index > seen:
            self._commit_seen[name] = commit_index
            self._check_commits(name, node, seen, commit_index)
        term = core_of(node).term
        if leads(node) and self._leaders.get(term) != name:
            self._check_leader(name, node, term)

    def changed(self, name: str, index: int, entry: bytes | None, digest: int) -> None:
        """Check a state machine that applied an entry or was restored to an index."""
        if self._states.setdefault(index, digest) != digest:
            self._story.blame(f"{name} has divergent state after entry {index}")
        if entry is not None and self._applied.setdefault(index, entry) != entry:
            self._story.blame(f"{name} applied a different entry at index {index}")

    def acknowledged(self, leader: RaftNode, index: int, entry: bytes, all_: Nodes) -> None:
        """Check that an entry acknowledged to a client is durable on a majority."""
        self._acknowledged[index] = entry
        raft_log = log_of(leader)
        term = raft_log.term_at(index)
        if term is None:
            return
        holders = {name for name, node in all_.items() if holds_durably(node, index, term)}
        voter_sets = (raft_log.members, raft_log.members_at(core_of(leader).commit_index))
        if not any(len(holders & set(e)) * 2 > len(e) for e in voter_sets):
            self._story.blame(f"entry {index} was acknowledged but is durable only on {holders}")

    def came_back(self, name: str, before: RaftNode | None, node: RaftNode) -> None:
        """Check that a restarted member recovered every entry it had reported as durable."""
        self._commit_seen[name] = 0
        if before is None:
            return
        old, new = log_of(before), log_of(node)
        for index in range(old.first_index, old.durable_index + 1):
            if index <= max(1, snapshot_index(node)):
                continue
            if new.term_at(index) != old.term_at(index):
                self._story.blame(f"{name} lost entry {index}, which was durable")
                return

    def compare_logs(self, nodes: Nodes) -> None:
        """Check the log matching property on every entry of every log."""
        for name, node in nodes.items():
            previous_term: int | None = None
            for command, index, term in log_of(node).entries:
                if previous_term is not None:
                    entry = (zlib.crc32(command), previous_term)
                    if self._entries.setdefault((index, term), entry) != entry:
                        self._story.blame(f"{name} has a conflicting entry {index} of term {term}")
                        return
                previous_term = term

    def lost(self) -> Iterable[str]:
        """Yield a violation for each acknowledged entry that was lost or any applied twice."""
        for index, entry in sorted(self._acknowledged.items()):
            if self._applied.get(index) != entry:
                yield f"{entry!r} was acknowledged at entry {index} but was lost"
        first_index_of: dict[bytes, int] = {}
        for index, entry in sorted(self._applied.items()):
            if entry in first_index_of:
                yield f"{entry!r} was applied at entry {first_index_of[entry]} and again at {index}"
            first_index_of[entry] = index

    # --- internals

    def _check_commits(self, name: str, node: RaftNode, seen: int, commit_index: int) -> None:
        raft_log = log_of(node)
        term_now = core_of(node).term
        for index in range(max(seen, raft_log.first_index) + 1, commit_index + 1):
            command, _, term = raft_log.entries[index - raft_log.first_index]
            checksum = zlib.crc32(command)
            known = self._committed.setdefault(index, (term, checksum, term_now))
            if known[:2] != (term, checksum):
                self._story.blame(
                    f"{name} committed entry {index} of term {term}, but others of term {known[0]}"
                )
            if command[0] == TRANSACTION and self._applied.get(index, command[1:]) != command[1:]:
                self._story.blame(
                    f"{name} committed entry {index}, but others applied a different one"
                )

    def _check_leader(self, name: str, node: RaftNode, term: int) -> None:
        other = self._leaders.setdefault(term, name)
        if other != name:
            self._story.blame(f"{name} and {other} are both leader in term {term}")
        raft_log = log_of(node)
        for index, (entry_term, _, seen_in) in self._committed.items():
            is_required = seen_in < term and index >= raft_log.first_index
            if is_required and raft_log.term_at(index) != entry_term:
                self._story.blame(f"{name} is leader in term {term} without entry {index}")
                return


Nodes = Mapping[str, RaftNode]
"""Each member's node by name. For a member that is down, its most recent node."""
